// A replicated key-value store that quorumshift can deploy, back up and recover. To run a founder locally:
//
//	go run . 127.0.0.1 127.0.0.1 127.0.0.2 127.0.0.3
//
// The first argument is the node's own address, and the rest are the initial voters of a new cluster.
// If you pass only the node's own address, it waits to be admitted to an existing cluster.
package main

import (
	"log"
	"os"

	"example.com/hashicorp-node/quorumshift"
)

func main() {
	quorumshift.Supervise()
	service := quorumshift.Service[*store]{New: newStore, Handler: newAPI}
	if err := quorumshift.Run(service, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}
