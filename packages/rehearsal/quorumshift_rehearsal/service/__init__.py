"""The sample service that a rehearsal deploys. Each task runs a web server and an etcd member."""
