package scheduling

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/alerts/engine"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

const (
	maxEmailsInFlight = 64 // including those that wait for a retry
	maxEmailLogReads  = 2  // Each can hold 8 MiB from every node.
	maxEmailLogBytes  = 256 << 10
	emailRetryPeriod  = 24 * time.Hour
)

// checkEmail validates the email option of a job.
func (s *Service) checkEmail(e *api.Email) error {
	if e == nil {
		return nil
	}
	var problems errs.Limits
	parseEnum(&problems, "email.on", e.On, api.EmailOnOutput, api.EmailOnFailure, api.EmailAlways)
	if len(problems) > 0 {
		return problems[0]
	}
	_, err := s.engine.Sender.Email.Recipients("email.to", e.To)
	return err
}

// mailer emails the output of runs. Each job is one queue of the alert engine.
type mailer struct {
	*Service
	logReads *semaphore.Weighted

	outbox    *outbox  // of jobs
	announced []uint32 // jobs with a new email, which are not in outbox yet
	isScanned bool     // no event has been missed since the table was scanned
}

// runMailer sends email for one term of leadership.
func (s *Service) runMailer(ctx context.Context, _ uint64) {
	m := s.newMailer()
	defer m.outbox.close()

	ctx = replica.AsNode(ctx, "jobs")
	var retrying sync.WaitGroup
	defer retrying.Wait()

	retrying.Go(func() {
		s.engine.Run(ctx, engine.Source{Pending: m.pendingDeferred, PendingTopic: table.TopicDeferredEmails})
	})
	s.engine.Run(ctx, engine.Source{Pending: m.pending, PendingTopic: table.TopicEmails, OnPending: m.announce})
}

func (s *Service) newMailer() *mailer {
	return &mailer{Service: s, logReads: semaphore.NewWeighted(maxEmailLogReads), outbox: newOutbox(maxEmailsInFlight, &s.emails)}
}

func (m *mailer) announce(events []watch.Event, missed bool) {
	m.isScanned = m.isScanned && !missed
	for _, e := range events {
		m.announced = append(m.announced, binary.BigEndian.Uint32(e.Key))
	}
}

// pending returns the oldest email of each job whose turn it is.
func (m *mailer) pending(v *state.View, busy map[uint64]bool) (batches []engine.Batch, err error) {
	if !m.isScanned {
		m.announced = table.JobsWithEmail(v)
		m.isScanned = true
	}
	for _, job := range m.announced {
		m.outbox.add(uint64(job), m.areas.of(m.areas.areaOfJob(v, job)))
	}
	m.announced = nil
	m.outbox.requeueIdle(busy)

	for job, ok := m.outbox.start(); ok; job, ok = m.outbox.start() {
		row, found, err := table.OldestEmail(v, uint32(job))
		if err != nil {
			return nil, err
		}
		if !found {
			m.outbox.finish(job)
			continue
		}

		batches = append(batches, engine.Batch{
			Queue:      job,
			Deliveries: []engine.Delivery{m.newRunEmail(row).delivery()},
			Done:       func(ctx context.Context) error { return submit(ctx, m.replica, table.KindEmailed, &row.Key) },
		})
	}
	return batches, nil
}

// runEmail is the state of one run's email while the engine delivers it.
type runEmail struct {
	*mailer
	table.Email
	run      string
	deferred *table.DeferredEmail // set if it is retried for one recipient

	// These are read from the job's current definition before each attempt.
	job, description, on string
	destination          destination
}

func (m *mailer) newRunEmail(row table.Email) *runEmail {
	return &runEmail{mailer: m, Email: row, run: formatRunID(row.Key, false /* isPart */)}
}

func (e *runEmail) delivery() engine.Delivery {
	return engine.Delivery{
		Receiver:  e.readReceiver,
		Compose:   e.compose,
		Defer:     e.deferRecipient,
		OnFailure: e.onFailure,
		OnSuccess: func() { e.alerts.undelivered.forget(e.destination) },
	}
}

// readReceiver returns nil if the job is deleted or silenced, or no longer sends email. The read is
// linearizable, so that a deposed leader sends nothing.
func (e *runEmail) readReceiver(ctx context.Context) (*engine.Receiver, error) {
	v, err := e.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()

	head, exists, err := table.ReadHead(v, e.Key.Job)
	if err != nil || !exists {
		return nil, err
	}
	if isSilenced, err := e.silences(v, timeOf(e.Result.Ended)); err != nil || isSilenced(head.Area, head.Name) {
		return nil, err
	}
	version, spec, err := readSpec(v, e.Key.Job, head.Version)
	if err != nil || spec.Email == nil {
		return nil, err
	}
	recipients := e.pendingRecipients(v, spec.Email.To)
	if recipients == "" {
		e.alerts.undelivered.forget(e.destination) // The recipient of earlier attempts has been removed.
		return nil, nil
	}

	e.job, e.description, e.on = head.Area+"/"+head.Name, spec.Description, cmp.Or(spec.Email.On, api.EmailOnOutput)
	job := api.JobResource(head.Area, head.Name)
	e.destination = destination{subject: "job " + e.job, source: job}
	if e.deferred != nil {
		e.destination.recipient = e.deferred.Recipient
	}

	return &engine.Receiver{
		Owner:   version.EffectiveOwner(),
		Needs:   []auth.Demand{{Action: auth.Read, Resource: job}, {Action: auth.Write, Resource: job}},
		Decrypt: func() (notify.Destination, error) { return notify.Destination{Email: recipients}, nil },
	}, nil
}

// compose returns the email, or nil if the job does not ask for one after such a run.
func (e *runEmail) compose(ctx context.Context) (*notify.Notification, error) {
	if e.on == api.EmailOnFailure && !slices.Contains([]uint8{table.Failed, table.TimedOut, table.Lost}, e.Result.Outcome) {
		return nil, nil
	}
	output, incomplete, err := e.readOutput(ctx)
	if err != nil || (e.on == api.EmailOnOutput && output == "") {
		return nil, err
	}

	outcome := stateNames[e.Result.Outcome]
	text := fmt.Sprintf("%s\n-- \nJob: %s\nRun: %s\nOutcome: %s\n", output, e.job, e.run, outcome)
	if e.Result.Reason != "" {
		text += "Reason: " + table.DisplayReason(e.Result.Reason) + "\n"
	}
	if !strings.Contains(output+e.Result.Reason, e.Result.Output) {
		text += "Result: " + e.Result.Output + "\n"
	}
	if incomplete {
		text += "Some output may be missing here; see nekoq job logs " + e.run + "\n"
	}
	subject := strings.TrimSuffix(fmt.Sprintf("[%s] Job %s: %s", outcome, e.job, e.description), ": ")
	return &notify.Notification{ID: "run-" + e.run, Time: timeOf(e.Result.Ended), Subject: subject, Text: text}, nil
}

// readOutput returns the end of the run's log, or else the output in its result.
func (e *runEmail) readOutput(ctx context.Context) (output string, incomplete bool, err error) {
	if err := e.logReads.Acquire(ctx, 1); err != nil {
		return "", false, err
	}
	defer e.logReads.Release(1)

	log, err := e.readLog(ctx, &api.LogRequest{Run: e.run, Tail: maxLogLines})
	if errs.Has(err, errs.NotFound) { // The run has left the history.
		return e.Result.Output, true, nil
	} else if err != nil {
		return "", false, err
	}

	var text strings.Builder
	for i := range log.Lines {
		text.WriteString(strings.TrimSuffix(log.Lines[i].Text, "\n") + "\n")
	}
	cut := max(text.Len()-maxEmailLogBytes, 0)
	return cmp.Or(text.String()[cut:], e.Result.Output), cut > 0 || log.Gone || len(log.Lines) >= maxLogLines, nil
}

func (e *runEmail) onFailure(f engine.Failure) (retry bool) {
	now := e.clock.Now()
	isLost := f.Blocked || f.Permanent || now.Sub(timeOf(e.Result.Ended)).Abs() >= emailRetryPeriod
	if e.job != "" { // else the job could not be read
		e.alerts.undelivered.failed(e.destination, deliveryFailure{at: now, cause: f.Err, isLost: isLost})
	}

	if isLost {
		e.log.Error("jobs: gave up on the email of a run", "job", e.job, "run", e.run, "error", f.Err)
		return false
	}
	if f.Attempts == 1 {
		e.log.Warn("jobs: failed to send the email of a run; will retry", "job", e.job, "run", e.run, "error", f.Err)
	}
	return true
}
