package main

import (
	"crypto/sha256"
	"fmt"
	"log"
	"net/http"
	"os"

	"example.com/hashicorp-node/quorumshift"
)

func (l *ledger) Checksum() string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, l.balances))) // fmt sorts a map's keys
}

func newAPI(_ *ledger, entries *quorumshift.Log) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		balance, err := entries.Apply(r.Context(), []byte(r.FormValue("account")+" "+r.FormValue("amount")))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, balance)
	})
}

func main() {
	newLedger := func() *ledger { return &ledger{balances: balances{}} }
	service := quorumshift.Service[*ledger]{New: newLedger, Handler: newAPI}
	if err := quorumshift.Run(service, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}
