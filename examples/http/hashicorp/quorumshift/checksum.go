package quorumshift

import (
	"crypto/sha256"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	maxChecksumLength = 160
	maxChecksumHeader = 1000
)

// checksum is the result of a checksum entry, as the status reports it.
type checksum struct {
	Index    uint64    `json:"index"`
	Value    string    `json:"value"`
	Format   string    `json:"format,omitempty"`
	Previous checksums `json:"previous,omitempty"`
	Since    uint64    `json:"since"`
}

// checksums has a state's checksum in each format that a release can compute.
type checksums map[string]string

// computeChecksums encodes the state's checksum in each format, and leaves out those that panic.
func (i *instance) computeChecksums(encode func(string) string) (checksums, error) {
	all := checksums{}
	var failures error
	for format, compute := range i.checksums {
		failures = errors.Join(failures, catchPanic("Checksum", func() error {
			all[format] = encode(compute())
			return nil
		}))
	}
	return all, failures
}

// hashed encodes a snapshot's checksums. Releases compare the results, so it must never change.
func hashed(value string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(value))) }

// reportable encodes the status's checksums. It hashes only a value that the status can't contain.
func reportable(value string) string {
	if value == "" || !utf8.ValidString(value) || utf8.RuneCountInString(value) > maxChecksumLength {
		return hashed(value)
	}
	return value
}

// contradicts reports whether the two have different values in a format that they share.
func (c checksums) contradicts(other checksums) bool {
	for format, value := range c {
		if found, ok := other[format]; ok && found != value {
			return true
		}
	}
	return false
}

// header returns the value of Raft-Checksums, or "". If it's too long, only the current format remains.
func (c checksums) header(current string) string {
	only := maps.Clone(c)
	maps.DeleteFunc(only, func(format, _ string) bool { return format != current })
	for _, candidate := range []checksums{c, only} {
		document, err := json.Marshal(candidate)
		if text := escapeToASCII(string(document)); err == nil && len(candidate) > 0 && len(text) <= maxChecksumHeader {
			return text
		}
	}
	return ""
}

func escapeToASCII(document string) string {
	var escaped strings.Builder
	for _, unit := range utf16.Encode([]rune(document)) {
		if unit <= '~' {
			escaped.WriteByte(byte(unit))
		} else {
			fmt.Fprintf(&escaped, `\u%04x`, unit)
		}
	}
	return escaped.String()
}
