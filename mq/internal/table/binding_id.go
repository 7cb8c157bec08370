package table

import (
	"crypto/sha256"
	"encoding/hex"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// ID returns a hash of the binding's row key.
func (b *Binding) ID() string {
	sum := sha256.Sum256(b.key())
	return hex.EncodeToString(sum[:12])
}

// UnbindByID is the payload of KindUnbindByID. It has the names on which the caller's permissions were checked.
// The result is the Binding.
type UnbindByID struct{ Topic, Queue, ToTopic, ID string }

// Fields defines the stored encoding.
func (u *UnbindByID) Fields(c *record.Codec) {
	c.String(&u.Topic)
	c.String(&u.Queue)
	c.String(&u.ToTopic)
	c.String(&u.ID)
}

func applyUnbindByID(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[UnbindByID](cmd.Payload)
	if err != nil {
		return nil, err
	}

	for b := range topology(tx).bindingsBetween(&Binding{Topic: p.Topic, Queue: p.Queue, ToTopic: p.ToTopic}) {
		if b.ToTopic == p.ToTopic && b.ID() == p.ID {
			removeBinding(tx, cmd, b)
			return record.Encode(b), nil
		}
	}
	return nil, notFound("binding", p.ID)
}
