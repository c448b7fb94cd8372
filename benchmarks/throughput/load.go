// Sends one kind of request from several clients for a while, and prints how many succeeded.
//
// The load shares its cores with the servers, so each client writes prepared bytes to one connection.
package main

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	address  = flag.String("address", "", "the leader's HOST:PORT")
	template = flag.String("request", "", "METHOD PATH [BODY], in which KEY and VALUE are replaced")
	clients  = flag.Int("clients", 1, "how many requests are in flight")
	keys     = flag.Int("keys", 256, "how many keys the requests take in turn")
	duration = flag.Duration("duration", 0, "how long to run; every key is requested at least once")
	value    = []byte(strings.Repeat("v", 100))
)

func prepare(key int) []byte {
	text := strings.NewReplacer("KEY", "key-"+strconv.Itoa(key), "VALUE", string(value)).Replace(*template)
	method, rest, _ := strings.Cut(text, " ")
	path, body, _ := strings.Cut(rest, " ")
	const format = "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	return fmt.Appendf(nil, format, method, path, *address, len(body), body)
}

// runClient sends requests until next returns nil. A request without a value is a read, and must return one.
func runClient(next func() []byte) error {
	connection, err := net.Dial("tcp", *address)
	if err != nil {
		return err
	}
	defer connection.Close()
	isRead := !strings.Contains(*template, "VALUE")
	reader := bufio.NewReader(connection)
	var body bytes.Buffer
	for request := next(); request != nil; request = next() {
		if _, err := connection.Write(request); err != nil {
			return err
		}
		response, err := http.ReadResponse(reader, nil)
		if err != nil {
			return err
		}
		body.Reset()
		if _, err := io.Copy(&body, response.Body); err != nil {
			return err
		}
		if response.StatusCode != http.StatusOK || isRead && !bytes.Contains(body.Bytes(), value) {
			return fmt.Errorf("unexpected response: %s %s", response.Status, body.Bytes())
		}
	}
	return nil
}

func main() {
	flag.Parse()
	requests := make([][]byte, *keys)
	for key := range requests {
		requests[key] = prepare(key)
	}
	var sent atomic.Int64
	began := time.Now()
	next := func() []byte {
		if sent.Load() >= int64(*keys) && time.Since(began) > *duration {
			return nil
		}
		return requests[sent.Add(1)%int64(*keys)]
	}
	var running sync.WaitGroup
	for range *clients {
		running.Go(func() {
			if err := runClient(next); err != nil {
				log.Fatalf("%s to %s failed: %v", *template, *address, err)
			}
		})
	}
	running.Wait()
	fmt.Println(sent.Load(), time.Since(began).Seconds())
}
