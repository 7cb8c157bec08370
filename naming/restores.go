package naming

import (
	"context"
	"math"
	"sync"
	"time"

	"nekoq/naming/internal/mesh"
	"nekoq/naming/internal/registry"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/wire"
)

// A restore is a registration in response to register_again. Unlike a new one, it must not replace a successor.

const (
	// restoreWindow is how long after register_again a client's registrations can count as restores.
	restoreWindow = time.Minute
	// methodRestore sends a restoreNotice to a peer.
	methodRestore wire.Method = 0x0f8a
)

// clockToRestore returns the value of Registration.Restores for a version that a client has sent.
func clockToRestore(v registry.Version) uint64 {
	if v.String() == withheldToken {
		return 0
	}
	return min(v.Clock, math.MaxInt64)
}

// restoreTokens sets Restores in registrations from the tokens of the earlier ones, if the client has sent them.
func restoreTokens(list []registry.Registration, tokens []string) error {
	for i, token := range tokens {
		v, ok := registry.ParseVersion(token)
		if !ok {
			return errs.Invalid("tokens", token, "the tokens that the registration returned")
		}
		list[i].Restores = clockToRestore(v)
	}
	return nil
}

// pendingRestores recognises the restores of older SDKs, which send no tokens with them. A client may send its
// restore to any node, and repeat it, so all nodes expect it until the client's next heartbeat.
type pendingRestores struct {
	mesh  *mesh.Mesh // nil in LocalSwitch
	clock clock.Clock

	mu       sync.Mutex
	byClient recentMap[restore] // by client ID and user
}

// restore is a register_again that a node has returned.
type restore struct {
	latest uint64 // the clock of the client's latest registration
	at     time.Time
}

// restoreNotice begins or ends the wait for a client's restore.
type restoreNotice struct {
	key    string
	latest uint64 // 0 ends it
}

// Fields implements record.Fields.
func (n *restoreNotice) Fields(c *record.Codec) {
	c.String(&n.key)
	c.Uint(&n.latest)
}

func restoreKey(ctx context.Context, client string) string {
	return registry.ClientKey(client, auth.FromContext(ctx).Name)
}

// expect records that a client with the given versions is told to register again.
func (p *pendingRestores) expect(ctx context.Context, client string, versions []registry.Version) {
	notice := restoreNotice{key: restoreKey(ctx, client)}
	for _, v := range versions {
		notice.latest = max(notice.latest, clockToRestore(v))
	}
	if notice.latest != 0 {
		p.announce(ctx, notice)
	}
}

// end makes a client's further registrations count as new ones.
func (p *pendingRestores) end(ctx context.Context, client string) {
	if key := restoreKey(ctx, client); p.latestOf(key) != 0 {
		p.announce(ctx, restoreNotice{key: key})
	}
}

// mark sets Restores in a client's registrations, from its tokens or else from those of its last heartbeat.
func (p *pendingRestores) mark(ctx context.Context, client string, list []registry.Registration, tokens []string) error {
	if len(tokens) > 0 {
		p.end(ctx, client)
		return restoreTokens(list, tokens)
	}

	latest := p.latestOf(restoreKey(ctx, client))
	for i := range list {
		list[i].Restores = latest
	}
	return nil
}

// latestOf returns the clock that a client is expected to restore, or 0.
func (p *pendingRestores) latestOf(key string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	asked, ok := p.byClient.get(key)
	if !ok || p.clock.Now().Sub(asked.at).Abs() > restoreWindow {
		return 0
	}
	return asked.latest
}

func (p *pendingRestores) announce(ctx context.Context, notice restoreNotice) {
	p.apply(notice)
	if p.mesh != nil {
		p.mesh.Broadcast(ctx, methodRestore, record.Encode(&notice))
	}
}

func (p *pendingRestores) serveNotice(_ context.Context, payload, dst []byte) ([]byte, error) {
	notice, err := record.Decode[restoreNotice](payload)
	if err != nil {
		return nil, err
	}
	p.apply(notice)
	return dst, nil
}

func (p *pendingRestores) apply(notice restoreNotice) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if notice.latest == 0 {
		p.byClient.delete(notice.key)
		return
	}
	p.byClient.put(notice.key, restore{latest: notice.latest, at: p.clock.Now()})
}
