// Package seal encrypts values that must not appear as plaintext in the log, the state file or a backup,
// such as configuration secrets, webhook keys and the private key of the cluster's CA.
//
// A Keyring holds the cluster keys, which all nodes of a cluster share. It is safe for concurrent use.
package seal

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/crypto/chacha20poly1305"

	"nekoq/internal/wake"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// KeyBytes is the size of a cluster key.
const KeyBytes = 32

// idBytes is the length of a key ID, a truncated SHA-256 hash that each ciphertext includes.
const idBytes = 4

// formatVersion is the first byte of every ciphertext. The key ID, the nonce and the XChaCha20-Poly1305
// output follow.
const formatVersion = 1

// ErrNoKey means that this node lacks the required cluster key.
var ErrNoKey = errors.New("the cluster key that encrypted this value is not on this node")

// Key is a cluster key.
type Key [KeyBytes]byte

// NewKey returns a random key.
func NewKey() (k Key) {
	_, _ = rand.Read(k[:]) // it never fails
	return k
}

// ID returns 8 hexadecimal digits that identify the key without revealing it.
func (k Key) ID() string {
	id := k.id()
	return hex.EncodeToString(id[:])
}

func (k Key) id() [idBytes]byte {
	sum := sha256.Sum256(append([]byte("nekoq cluster key "), k[:]...))
	return [idBytes]byte(sum[:])
}

// String returns only the key's ID, to keep the key out of logs.
func (k Key) String() string { return "key " + k.ID() }

// GoString is String for the %#v verb.
func (k Key) GoString() string { return k.String() }

// Format returns the secret key in the text form that ParseKey reads.
func (k Key) Format() string { return "nqk_" + base64.RawURLEncoding.EncodeToString(k[:]) }

// ParseKey parses the output of Key.Format.
func ParseKey(line string) (k Key, err error) {
	text, ok := strings.CutPrefix(strings.TrimSpace(line), "nqk_")
	raw, err := base64.RawURLEncoding.DecodeString(text)
	if !ok || err != nil || len(raw) != KeyBytes {
		return k, fmt.Errorf("a cluster key is nqk_ followed by %d characters; this one has %d characters in total",
			base64.RawURLEncoding.EncodedLen(KeyBytes), len(strings.TrimSpace(line)))
	}
	return Key(raw), nil
}

// Keyring holds the cluster keys of a node. The last key is the active key, which encrypts. All keys decrypt.
type Keyring struct {
	path string // the key file; "" if there is none

	mu      sync.RWMutex
	keys    []Key
	changed wake.Broadcast // notified when the active key changes
}

// NewKeyring returns a keyring with the given keys, oldest first.
func NewKeyring(keys ...Key) *Keyring { return &Keyring{keys: keys} }

// Load reads a keyring from a file with one key per line, oldest first. It ignores empty lines and lines
// that start with #.
func Load(path string) (*Keyring, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Parse(string(text))
}

// Parse parses a keyring in the format that Load reads.
func Parse(text string) (*Keyring, error) {
	r := &Keyring{}
	for n, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		k, err := ParseKey(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n+1, err)
		}
		r.keys = append(r.keys, k)
	}
	if len(r.keys) == 0 {
		return nil, errors.New("it contains no cluster key")
	}
	return r, nil
}

// Save atomically writes the keys to a file that only its owner can read.
func (r *Keyring) Save(path string) error {
	var text strings.Builder
	for _, k := range r.Keys() {
		text.WriteString(k.Format() + "\n")
	}
	return datafile.Replace(path, []byte(text.String()))
}

// Keys returns a copy of the keys, with the active key last.
func (r *Keyring) Keys() []Key {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return append([]Key(nil), r.keys...)
}

// Add adds k as the active key. It does nothing if the keyring already has k.
func (r *Keyring) Add(k Key) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.keys, k) {
		return
	}
	r.keys = append(r.keys, k)
	r.changed.Notify()
}

// Changed returns a channel that is closed when the active key changes. Call it before reading the keys,
// so that no change is missed.
func (r *Keyring) Changed() <-chan struct{} { return r.changed.Next() }

// find returns the key with the given ID, or the active key if id is nil.
func (r *Keyring) find(id []byte) (Key, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for i := len(r.keys) - 1; i >= 0; i-- {
		if keyID := r.keys[i].id(); id == nil || string(id) == string(keyID[:]) {
			return r.keys[i], true
		}
	}
	return Key{}, false
}

// Overhead is how many bytes Seal adds.
const Overhead = 1 + idBytes + chacha20poly1305.NonceSizeX + chacha20poly1305.Overhead

// Seal encrypts plain with the active key. purpose, such as "config/shop/db.password", is authenticated
// as associated data and must be the same in Open, so a ciphertext cannot be moved to another location.
// The nonce is random, so call Seal before proposing a command and never in an applier.
func (r *Keyring) Seal(purpose string, plain []byte) ([]byte, error) {
	k, ok := r.find(nil)
	if !ok {
		return nil, errs.New(errs.FailedPrecond, "this cluster has no cluster key yet, so it cannot store secrets: "+
			"give all nodes the same key (secrets.key_file), or secure the cluster with nekoq cluster secure").Wrap(ErrNoKey)
	}

	id := k.id()
	out := make([]byte, 0, len(plain)+Overhead)
	out = append(append(out, formatVersion), id[:]...)
	nonce := out[len(out) : len(out)+chacha20poly1305.NonceSizeX]
	_, _ = rand.Read(nonce)

	aead, err := chacha20poly1305.NewX(k[:])
	if err != nil {
		return nil, err
	}
	return aead.Seal(out[:len(out)+len(nonce)], nonce, plain, []byte(purpose)), nil
}

// Open decrypts a value that Seal encrypted for the same purpose. If the key is missing, the error wraps ErrNoKey.
func (r *Keyring) Open(purpose string, sealed []byte) ([]byte, error) {
	const headerBytes = 1 + idBytes + chacha20poly1305.NonceSizeX
	if len(sealed) < headerBytes+chacha20poly1305.Overhead || sealed[0] != formatVersion {
		return nil, errs.New(errs.Corrupt, "this value was not encrypted with a cluster key")
	}
	k, ok := r.find(sealed[1 : 1+idBytes])
	if !ok {
		return nil, errs.New(errs.Unavailable,
			"the cluster key %x that encrypted this value is not on this node; add it as the first line of secrets/cluster.key, keep the existing lines, and send SIGHUP",
			sealed[1:1+idBytes]).
			Wrap(ErrNoKey)
	}

	aead, err := chacha20poly1305.NewX(k[:])
	if err != nil {
		return nil, err
	}
	plain, err := aead.Open(nil, sealed[1+idBytes:headerBytes], sealed[headerBytes:], []byte(purpose))
	if err != nil {
		return nil, errs.New(errs.Corrupt, "the encrypted value was altered or copied from another location")
	}
	return plain, nil
}

// IsNewest reports whether sealed was encrypted with the active key.
func (r *Keyring) IsNewest(sealed []byte) bool {
	k, ok := r.find(nil)
	id := k.id()
	return ok && len(sealed) > idBytes && string(sealed[1:1+idBytes]) == string(id[:])
}
