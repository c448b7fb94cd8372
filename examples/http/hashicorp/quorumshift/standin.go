package quorumshift

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"net"
	"net/http"
	"os"
	"strconv"
	"syscall"
	"time"
)

// listenersVariable is the number of listeners that a server inherits.
const listenersVariable = "QUORUMSHIFT_SUPERVISOR_LISTENERS"

// supervisorLink is a server's side of its supervisor.
type supervisorLink struct {
	folder    string
	vitals    *vitals
	control   *net.UnixConn
	inherited map[string]net.Listener // by address
}

func linkToSupervisor(folder string) (_ *supervisorLink, err error) {
	link := &supervisorLink{folder: folder, inherited: map[string]net.Listener{}}
	if link.control, err = openControl(controlDescriptor); err != nil {
		return nil, err
	}
	go func() {
		_, _ = link.control.Read(make([]byte, 1)) // returns when the supervisor dies
		os.Exit(1)
	}()
	count, _ := strconv.Atoi(os.Getenv(listenersVariable))
	for i := range count {
		file := os.NewFile(uintptr(controlDescriptor+1+i), "listener")
		listener, err := net.FileListener(file)
		if err := errors.Join(err, file.Close()); err != nil {
			return nil, err
		}
		link.inherited[listener.Addr().String()] = listener
	}
	link.vitals, err = mapCounters[vitals](folder)
	return link, err
}

// keptPorts are the listeners that the supervisor keeps open, so that no health check is refused between two
// servers. The first server opens them, because only Run knows the node's address.
type keptPorts struct {
	HealthPaths []string
	IsAdmin     []bool // for each listener

	files    []*os.File
	standIns []*http.Server
}

// offer gives the listeners to the supervisor, which also learns from this that the server is answering.
func (l *supervisorLink) offer(ports []port, healthPaths []string) error {
	offered := keptPorts{HealthPaths: healthPaths}
	var descriptors []int
	for _, p := range ports {
		if p.role == peerRole { // peers must see at once that the server is gone
			continue
		}
		raw, err := p.listener.(syscall.Conn).SyscallConn()
		if err == nil {
			err = raw.Control(func(descriptor uintptr) { descriptors = append(descriptors, int(descriptor)) })
		}
		if err != nil {
			return err
		}
		offered.IsAdmin = append(offered.IsAdmin, p.role == adminRole)
	}
	message, err := json.Marshal(offered)
	if err == nil {
		_, _, err = l.control.WriteMsgUnix(message, syscall.UnixRights(descriptors...), nil)
	}
	return err
}

// receivePorts returns no files if the server exits without an offer.
func receivePorts(control *net.UnixConn) (offered keptPorts) {
	message, rights := make([]byte, 16<<10), make([]byte, 1<<10)
	length, rightsLength, _, _, err := control.ReadMsgUnix(message, rights)
	if err != nil || json.Unmarshal(message[:length], &offered) != nil {
		return keptPorts{}
	}
	parts, _ := syscall.ParseSocketControlMessage(rights[:rightsLength])
	for _, part := range parts {
		descriptors, _ := syscall.ParseUnixRights(&part)
		for _, descriptor := range descriptors {
			offered.files = append(offered.files, os.NewFile(uintptr(descriptor), "listener"))
		}
	}
	return offered
}

var errRestarting = errors.New("this node's server is restarting. Try again")

// standInAPI keeps `recover` working even if the program dies before it calls Run.
func (s *supervisor) standInAPI() http.Handler {
	return endpoint(func(w http.ResponseWriter, r *http.Request) error {
		saved, err := readRecord(s.folder)
		if err != nil {
			return err
		}
		c := s.vitals.condition()
		if saved.Member.Folder == "" {
			c.Stuck = ""
		}
		switch r.URL.Path {
		case "/member":
			writeJSON(w, http.StatusOK, describeTask(saved, saved.hasData(), c))
		case "/retire":
			return answerRetire(w, r, func(task string) error {
				if err := checkRetire(task, saved, c); err != nil {
					return err
				}
				return s.retire(saved.ID)
			})
		default:
			writeJSON(w, http.StatusServiceUnavailable, problem{Error: errRestarting.Error(), condition: c, ID: saved.ID})
		}
		return nil
	})
}

// retire kills the server first, because that may just have read the record.
func (s *supervisor) retire(id string) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	_ = s.server.Kill()
	<-s.exited
	saved, err := readRecord(s.folder)
	if err != nil || saved.ID != id {
		return cmp.Or(err, errRestarting)
	}
	saved.retire()
	return (&recorder{folder: s.folder}).write(saved)
}

// standIn answers on the ports until close is called.
func (k *keptPorts) standIn(admin http.Handler) {
	if k.standIns != nil {
		return
	}
	for i, file := range k.files {
		listener, err := net.FileListener(file)
		if err != nil {
			continue
		}
		var handler http.Handler = endpoint(func(http.ResponseWriter, *http.Request) error { return errRestarting })
		if k.IsAdmin[i] {
			handler = admin
		}
		server := newHTTPServer(withHealth(k.HealthPaths, handler))
		k.standIns = append(k.standIns, server)
		go func() { _ = server.Serve(listener) }()
	}
}

func (k *keptPorts) close() {
	for _, server := range k.standIns {
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			_ = server.Shutdown(ctx)
		}()
	}
	for _, file := range k.files {
		_ = file.Close()
	}
	*k = keptPorts{}
}
