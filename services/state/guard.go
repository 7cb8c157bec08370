package state

import (
	"fmt"

	"nekoq/services/command"
)

// HandleGuard registers k as the kind of a command.Guard. check evaluates the guard's condition, and
// returns an *errs.Error to reject the command. The guarded command is applied only if check returns nil.
func (r *Registry) HandleGuard(k command.Kind, name string, since uint32, check func(tx *Tx, condition []byte) error) {
	r.Handle(k, name, since, func(tx *Tx, cmd *command.Command) ([]byte, error) {
		condition, kind, payload, err := command.Guarded(cmd.Payload)
		if err != nil {
			return nil, err
		}

		h := r.kinds[kind]
		if h == nil || h.guard || h.wraps != nil {
			return nil, fmt.Errorf("state: %s cannot guard kind %#x", name, uint16(kind))
		}
		if err := h.checkSince(tx.ClusterVersion()); err != nil {
			return nil, err
		}

		if err := check(tx, condition); err != nil {
			return nil, err
		}

		inner := *cmd
		inner.Kind, inner.Payload = kind, payload
		return tx.applyAndAudit(h, &inner)
	})
	r.kinds[k].guard = true
	r.Unaudited("the guarded command is audited", k)
}
