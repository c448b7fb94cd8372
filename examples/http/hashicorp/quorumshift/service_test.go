package quorumshift

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

func TestLocalRouteIsAnsweredByEachNode(t *testing.T) {
	t.Parallel()
	nodes := foundCluster(t, 2, func(s *Service[*list]) {
		s.Local = func(node *Node, leader http.Handler) http.Handler {
			mux := http.NewServeMux()
			mux.Handle("/", leader)
			mux.HandleFunc("/role", func(w http.ResponseWriter, _ *http.Request) {
				_, self := node.Leader()
				fmt.Fprint(w, node.Raft().State(), self)
			})
			return mux
		}
	})
	until(t, "both roles", func() bool {
		var roles []string
		for _, n := range nodes {
			_, role := n.call("GET", n.servicePort, "/role", nil)
			roles = append(roles, role)
		}
		return slices.Equal(slices.Sorted(slices.Values(roles)), []string{"Follower false", "Leader true"})
	})
	nodes[0].write("a")
	expect(t, nodes[1].read(), "a")
}

func TestOpenGetsAFolderThatGoesWithItsState(t *testing.T) {
	var folder string
	failure := errors.New("planted")
	service := Service[*list]{Handler: listAPI, Open: func(given string, _ *Log) (*list, error) {
		folder = given
		return &list{}, failure
	}}
	app := must(service.application(t.TempDir()))
	_, err := app.create(nil)
	expect(t, err, failure)
	expect(t, exists(folder), false)

	failure = nil
	opened := must(app.create(nil))
	expect(t, exists(folder), true)
	opened.close()
	expect(t, exists(folder), false)

	service.New = func() *list { return nil }
	_, err = service.application("")
	expect(t, err != nil, true)
}

func TestOnLeaderRunsOncePerLeadership(t *testing.T) {
	t.Parallel()
	var runs atomic.Int64
	started := make(chan context.Context, 2)
	n := foundCluster(t, 1, func(s *Service[*list]) {
		s.OnLeader = func(ctx context.Context, _ *list) {
			runs.Add(1)
			started <- ctx
		}
	})[0]
	current := n.followLeadership(nil)
	ctx := <-started
	expect(t, n.followLeadership(current), current)
	expect(t, ctx.Err(), nil)

	check(n.member.Load().pause())
	expect(t, n.followLeadership(current), nil)
	expect(t, ctx.Err(), context.Canceled)
	expect(t, runs.Load(), 1)
}

func TestFullNodeRefusesWritesButServesReadsAndBackups(t *testing.T) {
	t.Parallel()
	n := foundCluster(t, 1)[0]
	n.write("a")
	_, log := (&Node{n.node}).Current()
	_, err := log.Apply(t.Context(), make([]byte, n.limits.budget+1))
	expect(t, errors.Is(err, ErrTooLarge), true)

	n.limits.measure(n.folder, 1<<60)
	expect(t, n.condition().Full, "disk")
	n.limits.memory.bytes = 1
	n.limits.measure(n.folder, 0)
	expect(t, n.condition().Full, "memory")
	_, err = log.Apply(t.Context(), []byte("b"))
	expect(t, errors.Is(err, ErrFull), true)
	expect(t, n.read(), "a")
	expect(t, n.backUp(), "a")

	n.limits.memory.bytes = 1 << 40
	n.limits.measure(n.folder, 0)
	n.write("c")
}

func newTestBody(l *limits, source io.Reader) *replayableBody {
	return must(newReplayableBody(httptest.NewRecorder(), httptest.NewRequest("POST", "/", source), l))
}

func TestBodyIsReplayedUpToItsLimit(t *testing.T) {
	for _, size := range []int{0, 10, smallBodyBytes + 1, maxReplayBytes, maxReplayBytes + 1} {
		content := bytes.Repeat([]byte("abcdefg"), size/7+1)[:size]
		body := newTestBody(newLimits(memory{}), bytes.NewReader(content))
		expect(t, bytes.Equal(must(io.ReadAll(body.open())), content), true)
		again, err := io.ReadAll(body.open())
		expect(t, body.canReplay(), size <= maxReplayBytes)
		expect(t, err == nil && bytes.Equal(again, content), size <= maxReplayBytes)
	}
}

func TestLargeBodiesShareABudgetThatSmallOnesDoNotNeed(t *testing.T) {
	l := newLimits(memory{bytes: 32 << 20})
	read := func(size int) error {
		body := newTestBody(l, io.MultiReader(bytes.NewReader(make([]byte, size)))) // of unknown length
		defer body.release()
		_, err := io.ReadAll(body.open())
		return err
	}
	holder := newTestBody(l, bytes.NewReader(make([]byte, l.budget*3/4)))
	check(holder.reserve())
	expect(t, read(int(l.budget/2)), errBusy)
	expect(t, read(smallBodyBytes), nil)
	holder.release()
	expect(t, read(int(2*l.budget)), nil)
	expect(t, errors.Is(read(int(3*l.budget)), errBodyTooLarge), true)
	expect(t, l.bodies.TryAcquire(l.budget), true)
}

func TestAbandonedAttemptDoesNotWaitForASilentClient(t *testing.T) {
	source, client := io.Pipe()
	body := newTestBody(newLimits(memory{}), source)
	first := body.open()
	reading := inBackground(func() error {
		_, err := io.ReadAll(first)
		return err
	})
	must(io.Copy(client, strings.NewReader("early ")))
	first.Close()
	expect(t, <-reading, http.ErrBodyReadAfterClose)

	go func() {
		must(io.Copy(client, strings.NewReader("late")))
		client.Close()
	}()
	expect(t, string(must(io.ReadAll(body.open()))), "early late")
}
