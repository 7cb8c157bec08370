package state

import (
	"context"

	"nekoq/services/errs"
)

// Hash returns the chain hash and, if content is true, the hash of all rows at the same index. The
// content hash reads every row, and can be cancelled through ctx.
func (m *Machine) Hash(ctx context.Context, content bool) (Hash, error) {
	m.mu.Lock()
	if m.isHalted() {
		m.mu.Unlock()
		return Hash{}, m.err
	}
	h := Hash{Index: m.meta.index, Revision: m.meta.revision, Chain: m.meta.chain}
	if !content {
		m.mu.Unlock()
		return h, nil
	}
	v := m.viewWithSessions()
	m.mu.Unlock()
	if v == nil {
		return Hash{}, errs.New(errs.ShuttingDown, "the state machine is closed")
	}
	defer v.Release()

	all, err := m.hashContent(ctx, v, nil, 0)
	h.Content = all.Hash
	return h, err
}
