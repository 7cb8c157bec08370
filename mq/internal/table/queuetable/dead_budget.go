package queuetable

import (
	"fmt"
	"strconv"

	"nekoq/internal/bytesize"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// Dead letters that no limit drops would fill the disk. So a group has a budget for them, at which it rejects
// publishes. The messages that it has accepted still become dead letters, and may exceed the budget.

// DeadBudgetWarning is the share of its budget at which a group needs attention.
const DeadBudgetWarning = 0.5

// DeadBudgetUsage returns the share of its budget that a group's dead letters use, or 0 if it has no budget.
func DeadBudgetUsage(r state.Reader, queue *topology.Queue, group *topology.Group, count *Count) float64 {
	if !KeepsDeadLetters(r, queue, group) {
		return 0
	}
	return shareOfBudget(count.budgeted(queue))
}

// budgeted returns what counts toward the budget. A limit that the queue sets replaces the budget in its unit.
func (c *Count) budgeted(queue *topology.Queue) (letters, bytes uint64) {
	if queue.DeadMaxMessages == 0 {
		letters = c.DeadListed - c.Expendable
	}
	if queue.DeadMaxBytes == 0 {
		bytes = c.DeadBytes - c.ExpendableBytes
	}
	return letters, bytes
}

func shareOfBudget(letters, bytes uint64) float64 {
	return max(float64(letters)/DefaultDeadMessages, float64(bytes)/DefaultDeadBytes)
}

// checkDeadBudget rejects a publish to a group whose dead letters have used up their budget.
func checkDeadBudget(tx *state.Tx, to target, count *Count) error {
	letters, bytes := count.budgeted(to.queue)
	if letters < DefaultDeadMessages && bytes < DefaultDeadBytes {
		return nil
	}
	g, _ := topology.Of(tx).GetGroupByNumber(to.group)
	if !KeepsDeadLetters(tx, to.queue, &g.Group) {
		return nil
	}

	subject := "its dead letters"
	if g.Name != topology.DefaultGroup {
		subject = fmt.Sprintf("the dead letters of its consumer group %q", g.Name)
	}

	budget := strconv.Itoa(DefaultDeadMessages) + " messages"
	detail := errs.Detail{Field: "dead_max_messages", Value: g.Queue, Limit: strconv.Itoa(DefaultDeadMessages)}
	if bytes >= DefaultDeadBytes {
		budget = bytesize.Format(DefaultDeadBytes)
		detail = errs.Detail{Field: "dead_max_bytes", Value: g.Queue, Limit: strconv.Itoa(DefaultDeadBytes)}
	}
	return errs.New(errs.QuotaExceeded,
		"queue %q is full: %s have used up their budget of %s; redrive or delete them, or set %s, beyond which the oldest are dropped",
		g.Queue, subject, budget, detail.Field).With(detail)
}
