package rabbitmq

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// A hash with a new salt looks like a new password. A node on which the user has logged in can tell the two apart,
// and each connection is on such a node. So the node that plans a change asks all nodes, and leaves the stored hash
// alone if one confirms that the password is the same. Only hashes travel, and without a confirmation the password
// counts as changed.

// methodMatchHashes is a call between nodes. It takes a list of newHash, and returns those that match.
const methodMatchHashes wire.Method = 0x0f9e

const (
	// matchTimeout keeps a node that is down from holding up the change of a password.
	matchTimeout     = 2 * time.Second
	maxHashesPerCall = 1000
)

// Peers reaches the other nodes of a cluster.
type Peers interface {
	Others() []string
	Call(ctx context.Context, node string, m wire.Method, payload []byte) ([]byte, error)
}

// matcher compares hashes with the passwords that the nodes know.
type matcher struct {
	passwords *credentials.Passwords
	peers     Peers // nil for a single node
}

func (a *Accounts) matcher() matcher { return matcher{passwords: a.Passwords, peers: a.Peers} }

// newHash is a hash that may be of the password that a user has in an epoch.
type newHash struct {
	User  string
	Epoch uint64
	Hash  string
}

// ServePeers registers the call between nodes.
func (a *Accounts) ServePeers(mux *wire.Mux) {
	mux.Unary(methodMatchHashes, "auth.match_hashes", func(_ context.Context, req, dst []byte) ([]byte, error) {
		var hashes []newHash
		if err := operation.Decode(req, &hashes); err != nil {
			return nil, err
		}
		matching, _ := a.matcher().matchHere(hashes)
		return operation.Encode(dst, matching)
	})
}

// MarkSamePasswords sets SameInEpoch for the users of a migration whose hash only has a new salt.
func MarkSamePasswords(ctx context.Context, passwords *credentials.Passwords, peers Peers, d *accesstable.Directory, users []accesstable.ImportedUser) {
	candidates := map[*accesstable.ImportedUser]newHash{}
	for i := range users {
		u := &users[i]
		old, exists := d.User(u.Name)
		if exists && old.PasswordEpoch() != 0 && !bytes.Equal(old.Fingerprint, u.Fingerprint) {
			candidates[u] = newHash{User: u.Name, Epoch: old.PasswordEpoch(), Hash: string(u.Hash)}
		}
	}

	isSame := map[newHash]bool{}
	matcher{passwords: passwords, peers: peers}.matchAnywhere(ctx, slices.Collect(maps.Values(candidates)), isSame)
	for u, hash := range candidates {
		if isSame[hash] {
			u.SameInEpoch = hash.Epoch
		}
	}
}

// matchHere separates the hashes that match a password that this node knows from the others.
func (m matcher) matchHere(hashes []newHash) (matching, others []newHash) {
	for _, h := range hashes {
		if m.passwords.Known.Matches(h.User, h.Epoch, []byte(h.Hash)) {
			matching = append(matching, h)
		} else {
			others = append(others, h)
		}
	}
	return matching, others
}

// matchAnywhere adds to isSame, for each hash, whether some node has confirmed it.
func (m matcher) matchAnywhere(ctx context.Context, hashes []newHash, isSame map[newHash]bool) {
	matching, others := m.matchHere(hashes)
	if len(others) > 0 && m.peers != nil {
		matching = append(matching, m.matchOnPeers(ctx, others)...)
	}

	for _, h := range others {
		isSame[h] = false
	}
	for _, h := range matching {
		isSame[h] = true
	}
}

// matchOnPeers asks all other nodes at once, and stops waiting as soon as all hashes have matched.
func (m matcher) matchOnPeers(ctx context.Context, hashes []newHash) (matching []newHash) {
	ctx, cancel := context.WithTimeout(ctx, matchTimeout)
	defer cancel()

	var mu sync.Mutex
	open := map[newHash]bool{}
	for _, h := range hashes {
		open[h] = true
	}
	confirm := func(confirmed []newHash) {
		mu.Lock()
		defer mu.Unlock()
		for _, h := range confirmed {
			if open[h] {
				delete(open, h)
				matching = append(matching, h)
			}
		}
		if len(open) == 0 {
			cancel()
		}
	}

	var asking sync.WaitGroup
	for _, node := range m.peers.Others() {
		asking.Go(func() {
			for part := range slices.Chunk(hashes, maxHashesPerCall) {
				confirm(m.matchOn(ctx, node, part))
			}
		})
	}
	asking.Wait()
	return matching
}

// matchOn asks one node. One that fails confirms nothing.
func (m matcher) matchOn(ctx context.Context, node string, hashes []newHash) []newHash {
	req, _ := operation.Encode(nil, hashes) // strings and integers always encode
	resp, err := m.peers.Call(ctx, node, methodMatchHashes, req)
	if err != nil {
		return nil
	}

	var matching []newHash
	if err := operation.Decode(resp, &matching); err != nil {
		return nil
	}
	return matching
}
