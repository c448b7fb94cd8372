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

const metadataVariable = "ECS_CONTAINER_METADATA_URI_V4"

// task is what the process learns from its arguments and its environment.
type task struct {
	address  string
	founders []string
	onECS    bool

	servicePort, raftPort, peerPort, bootstrapPort, healthPort string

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
	t.healthPort = cmp.Or(os.Getenv("QUORUMSHIFT_HEALTH_PORT"), t.servicePort)
	seconds, err := strconv.ParseUint(cmp.Or(os.Getenv("QUORUMSHIFT_STOP_SECONDS"), "30"), 10, 16)
	if err != nil {
		return t, fmt.Errorf("QUORUMSHIFT_STOP_SECONDS must be a number of seconds: %w", err)
	}
	t.stopTimeout = time.Duration(seconds) * time.Second

	if t.onECS = len(arguments) == 0; t.onECS {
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

// fetchMetadata reads a document of the ECS task metadata. The path "" describes the container.
func fetchMetadata(path string, document any) error {
	url := os.Getenv(metadataVariable)
	if url == "" {
		return errors.New(metadataVariable + " is not set")
	}
	// It never goes through a proxy.
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	response, err := client.Get(url + path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returned %s", url+path, response.Status)
	}
	return json.UnmarshalRead(response.Body, document)
}

func fetchOwnAddress() (string, error) {
	var container struct {
		Networks []struct{ IPv4Addresses []string }
	}
	if err := fetchMetadata("", &container); err != nil {
		return "", err
	}
	if len(container.Networks) == 0 || len(container.Networks[0].IPv4Addresses) == 0 {
		return "", errors.New("the task has no IPv4 address")
	}
	return container.Networks[0].IPv4Addresses[0], nil
}
