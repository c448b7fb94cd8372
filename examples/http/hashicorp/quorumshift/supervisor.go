package quorumshift

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

const (
	// folderVariable makes a process the server. Its value is the supervisor's folder.
	folderVariable = "QUORUMSHIFT_SUPERVISOR_FOLDER"
	// controlDescriptor is the server's end of a socket pair. The supervisor's listeners follow it.
	controlDescriptor = 3

	// standInDelay is how long connections wait for a new server before the supervisor answers them.
	standInDelay = 500 * time.Millisecond
)

// Supervise starts the program again as a child process, the server, and restarts that whenever it crashes
// with data. It returns only in the server. [Run] calls it too, but the code before the first call runs in
// both processes, so make it the first line of main.
func Supervise() { findSupervisor() }

var findSupervisor = sync.OnceValue(func() *supervisorLink {
	if folder := os.Getenv(folderVariable); folder != "" {
		_ = os.Unsetenv(folderVariable)
		link, err := linkToSupervisor(folder)
		if err == nil {
			return link
		}
		slog.Error("cannot reach the supervisor. Don't set "+folderVariable+" yourself", "error", err)
		os.Exit(1)
	}
	code, err := supervise()
	if err != nil {
		slog.Error("cannot run the server", "error", err)
	}
	os.Exit(code)
	return nil
})

// supervisor is the parent process. Its folder is new, so no log outlives it or a reboot. That's why nothing
// needs fsync: a completed write is in the kernel's cache, which a process's death doesn't touch.
type supervisor struct {
	folder   string
	vitals   *vitals
	signals  chan os.Signal
	stopping bool
	ports    keptPorts

	// turn is held while the supervisor starts a server, or changes the record because no server can.
	turn   sync.Mutex
	server *os.Process
	exited chan struct{} // closed once that server has ended
}

func supervise() (exitCode int, err error) {
	s := &supervisor{signals: make(chan os.Signal, 8)}
	signal.Notify(s.signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2)
	if s.folder, err = os.MkdirTemp("", "quorumshift-"); err != nil {
		return 1, fmt.Errorf("cannot create a folder for the log (set TMPDIR to a writable one): %w", err)
	}
	defer os.RemoveAll(s.folder)
	if s.vitals, err = mapCounters[vitals](s.folder); err != nil {
		return 1, err
	}
	for {
		started := time.Now()
		exitCode, err = s.runServer()
		intent := s.vitals.intent.Swap(crashed)
		saved, unreadable := readRecord(s.folder)
		isEmpty := unreadable == nil && saved.Member.Folder == "" && saved.Retired == ""
		if s.stopping || intent == givesUp || isEmpty {
			return exitCode, err
		}
		if intent == crashed {
			s.vitals.connected.Store(false)
			s.vitals.streak.Add(1)
			slog.Error("the server crashed, and restarts with its data", "exitCode", exitCode, "error", err, "restarts", s.vitals.restarts.Add(1))
		}
		// A stuck server does its own waiting, unless it dies before it gets that far.
		if s.vitals.streak.Load() > crashLoopLength && time.Since(started) < time.Second {
			s.ports.standIn(s.standInAPI())
			time.Sleep(time.Second)
		}
	}
}

// runServer returns once the server has exited.
func (s *supervisor) runServer() (exitCode int, err error) {
	s.turn.Lock()
	server, control, err := s.startServer()
	if err != nil {
		s.turn.Unlock()
		return 1, err
	}
	defer control.Close()
	exited := make(chan struct{})
	s.server, s.exited = server.Process, exited
	s.turn.Unlock()
	go func() {
		_ = server.Wait()
		close(exited)
	}()
	offers := make(chan keptPorts, 1)
	go func() { offers <- receivePorts(control) }()
	late := time.After(standInDelay)
	for {
		select {
		case received := <-s.signals:
			if received == syscall.SIGTERM || received == syscall.SIGINT {
				s.stopping = true
				s.ports.close()
			}
			_ = server.Process.Signal(received)
		case <-late:
			s.ports.standIn(s.standInAPI())
		case offered := <-offers:
			s.keep(offered)
			late, offers = nil, nil
		case <-exited:
			if offers != nil {
				_ = control.SetReadDeadline(time.Now().Add(time.Second)) // a subprocess may hold the other end
				s.keep(<-offers)
			}
			if status, ok := server.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
				return 128 + int(status.Signal()), nil
			}
			return server.ProcessState.ExitCode(), nil
		}
	}
}

func (s *supervisor) keep(offered keptPorts) {
	if s.stopping {
		offered.close()
	} else if len(offered.files) > 0 {
		s.ports.close()
		s.ports = offered
	}
}

func (s *supervisor) startServer() (*exec.Cmd, *net.UnixConn, error) {
	program := "/proc/self/exe" // the same code, even if the file has been replaced
	if path, err := os.Executable(); err == nil && (isSameFile(path, program) || !isSameFile(program, program)) {
		program = path // which gives the process its usual name
	}
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	syscall.CloseOnExec(pair[0])
	syscall.CloseOnExec(pair[1])
	theirs := os.NewFile(uintptr(pair[1]), "control")
	defer theirs.Close()
	control, err := openControl(pair[0])
	if err != nil {
		return nil, nil, err
	}
	server := &exec.Cmd{
		Path:       program,
		Args:       os.Args,
		Env:        append(os.Environ(), folderVariable+"="+s.folder, fmt.Sprint(listenersVariable, "=", len(s.ports.files))),
		Stdin:      os.Stdin,
		Stdout:     os.Stdout,
		Stderr:     os.Stderr,
		ExtraFiles: append([]*os.File{theirs}, s.ports.files...),
	}
	if err := server.Start(); err != nil {
		control.Close()
		return nil, nil, err
	}
	return server, control, nil
}

func isSameFile(one, other string) bool {
	first, err := os.Stat(one)
	second, otherErr := os.Stat(other)
	return err == nil && otherErr == nil && os.SameFile(first, second)
}

func openControl(descriptor int) (*net.UnixConn, error) {
	file := os.NewFile(uintptr(descriptor), "control")
	defer file.Close()
	connection, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	control, ok := connection.(*net.UnixConn)
	if !ok {
		return nil, fmt.Errorf("descriptor %d is not a Unix socket", descriptor)
	}
	return control, nil
}
