package state

import (
	"cmp"
	"slices"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Payload declares T as the payload type of the given registered kinds. It is required if T has fields
// under record.Codec.Since, so that CheckVersion finds the commands that set them.
func Payload[T any, P record.Pointer[T]](r *Registry, kinds ...command.Kind) {
	for _, k := range kinds {
		r.kinds[k].fieldsSince = record.Version[T, P]
	}
}

type upgradeHook struct {
	version uint32
	run     func(*Tx)
}

// OnUpgrade registers a hook for the command that raises the cluster version to or beyond version, which must
// be unreleased. The hook may only write rows.
func (r *Registry) OnUpgrade(version uint32, run func(*Tx)) {
	r.upgradeHooks = append(r.upgradeHooks, upgradeHook{version, run})
}

// DeclaresPayload reports whether Payload was called for k.
func (r *Registry) DeclaresPayload(k command.Kind) bool { return r.kinds[k].fieldsSince != nil }

// Since returns the first cluster version that has the kind k.
func (r *Registry) Since(k command.Kind) uint32 { return r.kinds[k].since }

// Feature sets the name, such as "pipelines", that version_too_old errors use for the given registered
// kinds. The default is the name of the kind.
func (r *Registry) Feature(feature string, kinds ...command.Kind) {
	for _, k := range kinds {
		r.kinds[k].feature = feature
	}
}

// CheckVersion returns version_too_old if cmd has a kind or a field that is newer than the applied
// cluster version. A replica must call it before it proposes cmd: a node that cannot read a committed
// entry halts, and does so again at every start. The version never falls, so an accepted command stays valid.
func (m *Machine) CheckVersion(cmd *command.Command) error {
	version := m.appliedVersion.Load()
	if version == MaxClusterVersion {
		return nil
	}
	return m.reg.checkVersion(version, cmd.Kind, cmd.Payload)
}

// checkVersion checks a command and, recursively, the commands nested in it.
func (r *Registry) checkVersion(version uint32, k command.Kind, payload []byte) error {
	h := r.kinds[k]
	if h == nil {
		return errs.New(errs.VersionTooOld, "command kind %#x is unknown to this node; upgrade all nodes first", uint16(k))
	}
	if err := h.checkSince(version); err != nil {
		return err
	}

	if h.fieldsSince != nil {
		since, err := h.fieldsSince(payload)
		if err != nil {
			return err
		}
		if version < since {
			return ErrVersionTooOld("these options of "+cmp.Or(h.feature, h.name), since, version)
		}
	}

	nested, err := h.nestedCommands(payload)
	if err != nil {
		return err
	}
	for _, step := range nested {
		if err := r.checkVersion(version, step.Kind, step.Payload); err != nil {
			return err
		}
	}
	return nil
}

// ServiceOf returns the start of the range of kinds that cmd belongs to; see command.Kind.
func (m *Machine) ServiceOf(cmd *command.Command) command.Kind { return m.KindOf(cmd) &^ 0xff }

// KindOf returns the kind of cmd under its guards and idempotency key. A transaction has that of its first step.
func (m *Machine) KindOf(cmd *command.Command) command.Kind {
	step := Step{cmd.Kind, cmd.Payload}
	for h := m.reg.kinds[step.Kind]; h != nil; h = m.reg.kinds[step.Kind] {
		nested, err := h.nestedCommands(step.Payload)
		if err != nil || len(nested) == 0 {
			break
		}
		step = nested[0]
	}
	return step.Kind
}

// Contains reports whether a command, or one that is nested in it, has a kind that matches.
func (m *Machine) Contains(k command.Kind, payload []byte, matches func(command.Kind) bool) bool {
	var nested []Step
	if h := m.reg.kinds[k]; h != nil {
		nested, _ = h.nestedCommands(payload)
	}
	if len(nested) == 0 {
		return matches(k)
	}
	return slices.ContainsFunc(nested, func(s Step) bool { return m.Contains(s.Kind, s.Payload, matches) })
}

// nestedCommands returns the commands under a guard, under an idempotency key, or in a transaction.
func (h *kind) nestedCommands(payload []byte) ([]Step, error) {
	switch {
	case h.guard:
		_, kind, inner, err := command.Guarded(payload)
		return []Step{{kind, inner}}, err
	case h.kind == KindIdempotent:
		k, err := record.Decode[keyedPayload](payload)
		return []Step{{k.Kind, k.Data}}, err
	case h.kind == KindSteps, h.kind == KindBatch:
		return record.Decode[stepList](payload)
	}
	return nil, nil
}

// checkSince rejects a kind that is newer than version. It also runs when a command is applied, because
// the logs of earlier releases can hold commands that were not checked before.
func (h *kind) checkSince(version uint32) error {
	if version < h.since {
		return ErrVersionTooOld(cmp.Or(h.feature, h.name), h.since, version)
	}
	return nil
}

// ErrVersionTooOld rejects a feature that needs a newer cluster version than the current one. Services
// use it only for what CheckVersion cannot see, such as a new function in a stored template.
func ErrVersionTooOld(feature string, needed, current uint32) error {
	return errs.New(errs.VersionTooOld,
		"cluster version %d is required for %s, and the cluster is at %d: upgrade and start all nodes first, "+
			"and run `nekoq cluster finalize` if cluster.auto_upgrade is off; nothing was changed",
		needed, feature, current)
}

// AtLeastVersion reports whether the cluster has reached version v, so that an applier may use its behaviour.
func (tx *Tx) AtLeastVersion(v uint32) bool { return tx.ClusterVersion() >= v }
