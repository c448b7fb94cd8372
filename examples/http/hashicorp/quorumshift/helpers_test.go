package quorumshift

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// list is a state machine that appends each command. The command "panic" panics after appending.
type list struct {
	lock  sync.Mutex
	items []string
	bugs  *bugs
}

type bugs struct{ lossySave, lossyLoad bool }

func (l *list) String() string {
	l.lock.Lock()
	defer l.lock.Unlock()
	return strings.Join(l.items, " ")
}

func (l *list) Apply(entry *raft.Log) any {
	l.lock.Lock()
	defer l.lock.Unlock()
	if l.items = append(l.items, string(entry.Data)); string(entry.Data) == "panic" {
		panic("planted")
	}
	return len(l.items)
}

func (l *list) Checksum() string { return l.String() }

func (l *list) Snapshot() (raft.FSMSnapshot, error) {
	if l.bugs.lossySave {
		return text(""), nil
	}
	return text(l.String()), nil
}

func (l *list) Restore(file io.ReadCloser) error {
	content, err := io.ReadAll(file)
	if !l.bugs.lossyLoad {
		l.items = strings.Fields(string(content))
	}
	return err
}

type text string

func (t text) Persist(sink raft.SnapshotSink) error {
	_, err := io.WriteString(sink, string(t))
	return err
}

func (text) Release() {}

// listAPI appends the path of a POST, and returns the list for a GET.
func listAPI(l *list, log *Log) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		if r.Method == http.MethodPost {
			_, err = log.Apply(r.Context(), []byte(r.URL.Path[1:]))
		} else {
			err = log.Barrier(r.Context())
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, l)
	})
}

// testNode is a server in the test's own process.
type testNode struct {
	*node
	t       *testing.T
	service Service[*list]
	bugs    *bugs
	servers []*http.Server
}

// newTasks returns the founders of a cluster, on loopback addresses of their own.
func newTasks(count int) (tasks []task) {
	prefix := fmt.Sprintf("127.%d.%d.", 100+rand.N(100), rand.N(250))
	var addresses []string
	for i := range count {
		addresses = append(addresses, prefix+strconv.Itoa(i+1))
	}
	for _, address := range addresses {
		tasks = append(tasks, task{
			address: address, founders: addresses,
			servicePort: "18080", healthPort: "18080", raftPort: "18081", peerPort: "17000", bootstrapPort: "12381",
		})
	}
	return tasks
}

func foundCluster(t *testing.T, count int, customize ...func(*Service[*list])) (nodes []*testNode) {
	for _, task := range newTasks(count) {
		n := &testNode{t: t, bugs: &bugs{}}
		n.service = Service[*list]{New: func() *list { return &list{bugs: n.bugs} }, Handler: listAPI, Configure: hurry}
		for _, change := range customize {
			change(&n.service)
		}
		n.boot(task, t.TempDir())
		t.Cleanup(n.crash)
		nodes = append(nodes, n)
	}
	findLeaderOf(t, nodes...)
	return nodes
}

func hurry(config *raft.Config) {
	config.HeartbeatTimeout, config.ElectionTimeout = 300*time.Millisecond, 300*time.Millisecond
	config.LeaderLeaseTimeout = 300 * time.Millisecond
}

func (n *testNode) boot(task task, folder string) {
	n.node = must(openNode(task, folder, new(vitals), must(n.service.application(folder))))
	n.servers = nil
	for _, p := range must(n.listen(nil)) {
		server := newHTTPServer(p.handler)
		n.servers = append(n.servers, server)
		go server.Serve(p.listener)
		n.t.Cleanup(func() { p.listener.Close() })
	}
	if !n.saved().Seen {
		check(n.foundLocally())
	}
	go n.resume()
}

// crash stops the node without storing anything.
func (n *testNode) crash() {
	for _, server := range n.servers {
		server.Close()
	}
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	n.unload()
	if data := n.dormant.Swap(nil); data != nil {
		data.close()
	}
}

func (n *testNode) restart() {
	n.crash()
	n.boot(n.task, n.folder)
	until(n.t, "the load", func() bool { return n.member.Load() != nil || n.badSnapshot.Load() })
}

func (n *testNode) state() string {
	state, _ := (&Node{n.node}).Current()
	return fmt.Sprint(state)
}

var testClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

func (n *testNode) call(method, port, path string, body any) (int, string) {
	request := must(http.NewRequest(method, "http://"+net.JoinHostPort(n.address, port)+path, nil))
	if body != nil {
		request.Body = io.NopCloser(strings.NewReader(string(must(json.Marshal(body)))))
	}
	response, err := testClient.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	content, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(content)
}

func (n *testNode) write(items ...string) {
	n.t.Helper()
	for _, item := range items {
		if status, body := n.call("POST", n.servicePort, "/"+item, nil); status != http.StatusOK {
			n.t.Fatalf("writing %s returned %d: %s", item, status, body)
		}
	}
}

func (n *testNode) read() string {
	_, body := n.call("GET", n.servicePort, "/", nil)
	return body
}

func (n *testNode) backUp() string {
	n.t.Helper()
	status, body := n.call("GET", n.raftPort, "/raft/snapshot", nil)
	expect(n.t, status, http.StatusOK)
	return body[:len(body)-32]
}

func (n *testNode) requestLoneRestart(request restartRequest) int {
	request.RaftID = cmp.Or(request.RaftID, n.currentID())
	status, _ := n.call("POST", n.bootstrapPort, "/restart-alone", request)
	return status
}

func findLeaderOf(t *testing.T, nodes ...*testNode) (leader *testNode) {
	t.Helper()
	until(t, "a leader", func() bool {
		for _, n := range nodes {
			if m := n.active(); m != nil && m.log.barrier() == nil {
				leader = n
			}
		}
		return leader != nil
	})
	return leader
}

func until(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !isDone(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func expect[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
