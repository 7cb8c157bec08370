package api

import (
	"slices"
	"strconv"

	"nekoq/services/errs"
)

// Over HTTP, the bodies of messages can follow the JSON document as frames, instead of being escaped inside it.

// AttachBodies calls next for the body of each message.
func (r *PublishRequest) AttachBodies(next func() ([]byte, error)) error {
	return attachBodies(r.Messages, next)
}

// AttachBodies calls next for the body of each message.
func (r *EnqueueRequest) AttachBodies(next func() ([]byte, error)) error {
	return attachBodies(r.Messages, next)
}

func attachBodies(messages []NewMessage, next func() ([]byte, error)) (err error) {
	for i := range messages {
		m := &messages[i]
		if m.Text != nil || m.Data != nil {
			return errs.New(errs.InvalidArgument, "messages: message %d has text or data, but its body is its frame; omit the field", i+1).
				With(errs.Detail{Field: "message", Value: strconv.Itoa(i + 1)})
		}
		if m.Data, err = next(); err != nil {
			return err
		}
	}
	return nil
}

// DetachBodies returns a copy without the bodies of the messages, and these.
func (t *Taken) DetachBodies() (rest any, bodies []string) {
	stripped := *t
	stripped.Messages = slices.Clone(t.Messages)

	bodies = make([]string, len(t.Messages))
	for i := range stripped.Messages {
		m := &stripped.Messages[i]
		if m.Text != nil {
			bodies[i] = *m.Text
		} else {
			bodies[i] = string(m.Data)
		}
		m.Content = Content{}
	}
	return &stripped, bodies
}
