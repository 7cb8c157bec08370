package state

import "nekoq/services/command"

// Feeder returns the keys that a payload feeds, such as the queues of a publish. It runs on the leader before the
// command is logged, and current is Machine.Current. It is no applier: a wrong result only costs time.
type Feeder func(current func(index string) any, payload []byte) (keys []string)

// Feeds declares that commands may wait on the leader for the next one of a registered kind, in order to follow it in
// the same log entry.
func (r *Registry) Feeds(k command.Kind, f Feeder) { r.kinds[k].feeds = f }

// Feeds returns the keys that cmd, or a command that is nested in it, feeds.
func (m *Machine) Feeds(cmd *command.Command) []string { return m.feeds(Step{cmd.Kind, cmd.Payload}) }

func (m *Machine) feeds(step Step) (keys []string) {
	h := m.reg.kinds[step.Kind]
	if h == nil {
		return nil
	}
	if h.feeds != nil {
		return h.feeds(m.Current, step.Payload)
	}

	nested, _ := h.nestedCommands(step.Payload) // the applier reports a malformed command
	for _, inner := range nested {
		keys = append(keys, m.feeds(inner)...)
	}
	return keys
}
