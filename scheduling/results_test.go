package scheduling

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// twoAtATime is a proposer whose commands run out of budget after two results. It rejects those without a token.
type twoAtATime struct {
	replica.Proposer
	sizes []int // of the proposed commands
}

func (p *twoAtATime) Propose(_ context.Context, cmd command.Command) (res replica.Result, err error) {
	end, err := record.Decode[table.End](cmd.Payload)
	p.sizes = append(p.sizes, len(end.Items))
	for _, item := range end.Items[:min(len(end.Items), 2)] {
		if item.Token == 0 {
			res.Data = append(res.Data, table.Stale)
		} else {
			res.Data = append(res.Data, table.Accepted)
		}
	}
	return res, err
}

func TestBatcherCombinesCallersAndReturnsTheirOwnStatuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proposer := &twoAtATime{}
		counter := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "results"}, []string{"outcome"})
		stopped, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		b := newResultBatcher(stopped, proposer, &metrics{results: counter})

		valid := table.AttemptResult{Token: 1, Outcome: table.Succeeded}
		stale := table.AttemptResult{Outcome: table.Succeeded}
		statuses := make([][]byte, 2)
		for i, items := range [][]table.AttemptResult{{valid}, {stale, valid}} {
			go func() { statuses[i], _ = b.submit(t.Context(), items) }()
			synctest.Wait()
		}
		b.run()
		synctest.Wait()
		require.Equal(t, []int{3, 1}, proposer.sizes)
		require.Equal(t, [][]byte{{table.Accepted}, {table.Stale, table.Accepted}}, statuses)

		_, err := b.submit(t.Context(), []table.AttemptResult{valid})
		require.ErrorIs(t, err, errReportElsewhere)
	})
}
