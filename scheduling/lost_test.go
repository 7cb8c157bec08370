package scheduling

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestOutcomeOfAPublish(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for want, codes := range map[uint8][]errs.Code{
			table.Succeeded: {errs.NoLeader},
			table.Lost:      {errs.OutcomeUnknown},
			table.Failed:    {errs.NotFound},
		} {
			n := &executor{Service: &Service{clock: clock.System()}}
			n.outside.Publish = func(context.Context, *Message) (err error) {
				if len(codes) > 0 {
					err, codes = errs.New(codes[0], "rejected"), codes[1:]
				}
				return err
			}

			run := &assignment{definition: &definition{spec: &api.JobSpec{Target: api.Target{Message: &api.MessageTarget{Topic: "t"}}}}}
			require.Equal(t, want, n.publish(t.Context(), run, &rendered{}).Outcome)
		}
	})
}
