// Reads a JSON history of reads and writes from standard input, and prints whether it's linearizable:
// Ok, Illegal, or Unknown if the search takes too long.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

type operation struct {
	Key, Value string
	IsWrite    bool `json:"is_write"`
	Start, End int64
}

var registers = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[string][]porcupine.Operation{}
		for _, one := range history {
			key := one.Input.(operation).Key
			byKey[key] = append(byKey[key], one)
		}
		return slices.Collect(maps.Values(byKey))
	},
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		one := input.(operation)
		return one.IsWrite || one.Value == state, one.Value
	},
}

func main() {
	var operations []operation
	if err := json.NewDecoder(os.Stdin).Decode(&operations); err != nil {
		log.Fatal(err)
	}
	var history []porcupine.Operation
	for _, one := range operations {
		history = append(history, porcupine.Operation{Input: one, Call: one.Start, Return: one.End})
	}
	fmt.Println(porcupine.CheckOperationsTimeout(registers, history, 2*time.Minute))
}
