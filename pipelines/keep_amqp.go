package pipelines

import (
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
)

// keepsAMQP reports whether a pipeline passes AMQP messages on as they are, given its Pipeline.KeepsAMQP.
func keepsAMQP(stored bool, spec *api.Spec) bool { return stored || spec.Sink.Queue != "" }

// shownKeepAMQP returns the field keep_amqp of a response. It leaves the default out if the source has no messages.
func shownKeepAMQP(keeps bool, spec *api.Spec) *bool {
	readsMessages := spec.Source.Queue != "" || spec.Source.Topic != ""
	if keeps && !readsMessages {
		return nil
	}
	return &keeps
}

// prepareKeepAMQP moves the field keep_amqp from the definition into the command. old is nil for a new pipeline.
func (c *change) prepareKeepAMQP(old *table.Entry) {
	stored, wanted := true, true // what the applier gives a new pipeline
	if old != nil {
		stored, wanted = old.KeepsAMQP, keepsAMQP(old.KeepsAMQP, c.old)
	}
	if requested := c.spec.KeepAMQP; requested != nil {
		wanted = *requested
	}
	c.spec.KeepAMQP = nil

	keeps := keepsAMQP(stored, c.spec)
	if keepsAMQP(wanted, c.spec) != keeps {
		c.KeepAMQP, keeps = &wanted, wanted
	}
	c.shownKeepAMQP = shownKeepAMQP(keeps, c.spec)
}
