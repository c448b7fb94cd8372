package quorumshift

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"time"
)

// task is what the process learns from its arguments and its environment.
type task struct {
	address  string
	founders []string

	servicePort, raftPort, peerPort, bootstrapPort string

	peersName   string // a DNS name that lists other tasks, or ""
	stopTimeout time.Duration
}

func readTask(arguments []string) (task, error) {
	t := task{
		servicePort:   cmp.Or(os.Getenv("QUORUMSHIFT_SERVICE_PORT"), "8080"),
		raftPort:      cmp.Or(os.Getenv("QUORUMSHIFT_RAFT_PORT"), "8081"),
		peerPort:      cmp.Or(os.Getenv("QUORUMSHIFT_PEER_PORT"), "7000"),
		bootstrapPort: cmp.Or(os.Getenv("QUORUMSHIFT_BOOTSTRAP_PORT"), "2381"),
		peersName:     os.Getenv("QUORUMSHIFT_PEERS"),
	}
	seconds, err := strconv.ParseUint(cmp.Or(os.Getenv("QUORUMSHIFT_STOP_SECONDS"), "30"), 10, 16)
	if err != nil {
		return t, fmt.Errorf("QUORUMSHIFT_STOP_SECONDS must be a number of seconds: %w", err)
	}
	t.stopTimeout = time.Duration(seconds) * time.Second

	if len(arguments) == 0 {
		if t.address, err = fetchOwnAddress(); err != nil {
			return t, fmt.Errorf("cannot read the ECS task metadata (outside ECS, pass the node's IP address): %w", err)
		}
		return t, nil
	}
	for _, argument := range arguments {
		if _, err := netip.ParseAddr(argument); err != nil {
			return t, fmt.Errorf("%q is not an IP address. The arguments are ADDRESS [FOUNDER...]", argument)
		}
	}
	t.address, t.founders = arguments[0], arguments[1:]
	if len(t.founders) > 0 && !slices.Contains(t.founders, t.address) {
		return t, fmt.Errorf("the founders must include %s. To join a cluster later, pass no founders", t.address)
	}
	return t, nil
}

func fetchOwnAddress() (string, error) {
	url := os.Getenv("ECS_CONTAINER_METADATA_URI_V4")
	if url == "" {
		return "", errors.New("ECS_CONTAINER_METADATA_URI_V4 is not set")
	}
	client := http.Client{Transport: &http.Transport{}, Timeout: 10 * time.Second} // never through a proxy
	response, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	var container struct {
		Networks []struct{ IPv4Addresses []string }
	}
	if err := json.UnmarshalRead(response.Body, &container); err != nil {
		return "", err
	}
	if len(container.Networks) == 0 || len(container.Networks[0].IPv4Addresses) == 0 {
		return "", errors.New("the task has no IPv4 address")
	}
	return container.Networks[0].IPv4Addresses[0], nil
}
