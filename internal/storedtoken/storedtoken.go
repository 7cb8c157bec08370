// Package storedtoken tells a node which API tokens its deployment has stored for later use, so that the node
// can report one that has stopped working. The node gets only hashes, and cannot use the tokens.
package storedtoken

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"nekoq/services/datafile"
)

// Path is the file in a volume that the containers of the Helm chart's pods share. Elsewhere it does not exist.
const Path = "/run/nekoq-pod/stored-tokens.json"

const maxFileBytes = 64 << 10

// Token describes a place where an API token should be stored.
type Token struct {
	// Place continues "The token in".
	Place string `json:"place"`
	// ID and Hash are empty if the place holds no API token.
	ID   string `json:"id"`
	Hash []byte `json:"hash"`
	// NeedsRoot says that the token must have all permissions.
	NeedsRoot bool   `json:"needs_root"`
	Remedy    string `json:"remedy"`
}

// Write replaces the file, unless it is current.
func Write(path string, tokens []Token) error {
	text, err := json.Marshal(tokens)
	if err != nil {
		return err
	}
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, text) {
		return nil
	}
	return datafile.Replace(path, text)
}

// Read returns the tokens that Write has described.
func Read(path string) ([]Token, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	var tokens []Token
	if err := json.NewDecoder(io.LimitReader(file, maxFileBytes)).Decode(&tokens); err != nil {
		return nil, fmt.Errorf("%s is not a list of tokens in at most %d bytes of JSON: %w", path, maxFileBytes, err)
	}
	return tokens, nil
}
