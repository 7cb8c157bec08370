package connect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"time"

	"nekoq/internal/sleep"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/plugin"
	"nekoq/pipelines/internal/quota"
	"nekoq/pipelines/steps"
	"nekoq/services/sandbox"
)

const (
	// A batch is one commit, so what the steps make of it must fit into one request.
	maxCommitBytes   = 12 << 20
	maxCommitRecords = 20_000

	// exemptBytes is how much the steps may add to a batch without using the runtime's quota.
	exemptBytes = 32 << 10
	// memoryWaitTime is how long a task waits for memory before it says so.
	memoryWaitTime = 10 * time.Second
	memoryRemedy   = "; check for blocked sinks, or give the runtime more memory"

	hopsAttribute = "nekoqhops"
)

var errEnd = errors.New("the source has ended")

// tooLarge is an error that smaller batches may avoid.
type tooLarge struct{ error }

// batch is a source's batch after the steps.
type batch struct {
	good, bad []connector.Record
	position  []byte
	counts    api.Counts // read and filtered

	// These are set for an at-least-once sink, which commits a batch in parts.
	inputs []connector.Record
	yields []yield // by input
	locate func(input int) string

	reservation *quota.Reservation // of the source's records
	claim       *quota.Claim       // of what the steps add

	readTime, stepsTime time.Duration
}

// yield is what the steps have made of one input: a range of the good records, or a bad one.
type yield struct {
	from, to int
	bad      *connector.Record
}

// addYields attributes the output of a run of the steps to its inputs, before that output is added to the batch.
func (b *batch) addYields(chain *steps.Chain, out []connector.Record, consumed int) {
	b.yields = slices.Grow(b.yields, consumed)
	at := len(b.good)
	for i := range consumed {
		n := chain.Yield(i)
		y := yield{from: at, to: at + n}
		if n > 0 && out[0].Err != nil {
			y.to, y.bad = at, &out[0]
		}
		b.yields, at, out = append(b.yields, y), y.to, out[n:]
	}
}

func (b *batch) release() {
	b.reservation.Release()
	b.claim.Release()
}

// read passes the source's batches through the current steps, until an error or errEnd.
func (a *attempt) read(ctx context.Context, out chan<- *batch) error {
	ctx = sandbox.WithOwner(ctx, "pipeline "+a.lease.Pipeline)
	var chain liveChain
	defer chain.close()
	if err := chain.use(ctx, a.env, a.spec.Load()); err != nil {
		return err
	}

	// Messages wait out a pause in their queue, where a crash costs them no delivery attempt.
	if a.queue != nil && !sleep.For(ctx, time.Until(a.pacer.current().Until)) {
		return ctx.Err()
	}

	for {
		began := time.Now()
		in, reservation, err := a.admit(ctx)
		if err == io.EOF { // a wrapped one is a broken connection
			return errEnd
		}
		if err != nil {
			return fmt.Errorf("source: %w", err)
		}

		if len(in.Records) > 0 {
			a.hasRead.Store(true)
		}

		b := &batch{position: in.Position, reservation: reservation, readTime: time.Since(began)}
		if a.sinks != nil {
			b.inputs, b.locate = in.Records, in.Locate
		}
		if err := a.forward(ctx, b, &chain, in.Records, out); err != nil {
			return err
		}
	}
}

// forward runs the steps and hands the batch to the writer, or else releases its memory.
func (a *attempt) forward(ctx context.Context, b *batch, chain *liveChain, in []connector.Record, out chan<- *batch) error {
	began, sent := time.Now(), false
	defer func() {
		if !sent {
			b.release()
		}
	}()

	if mayLoop(&a.env.Task.Spec.Source) {
		countHops(in)
	}
	spec := a.spec.Load()
	noteOriginals(in, spec.Owner)
	if spec.Spec.OnError == nil {
		in = warnOfNotices(&a.env, in)
	}
	markSourceErrors(in)
	if err := chain.use(ctx, a.env, spec); err != nil {
		return err
	}
	if err := a.runSteps(ctx, b, chain.Chain, in, spec.Spec.OnError != nil); err != nil {
		return err
	}
	b.stepsTime = time.Since(began)

	select {
	case out <- b:
		sent = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runSteps fills a batch within the runtime's quota. Output up to the size of the input is exempt, so
// pipelines that enlarge their records do not hold up those that don't.
func (a *attempt) runSteps(ctx context.Context, b *batch, chain *steps.Chain, in []connector.Record, hasOnError bool) (err error) {
	var slow *time.Timer
	waiting := func() {
		if slow == nil {
			slow = time.AfterFunc(memoryWaitTime, func() {
				a.setState(api.Pending, quota.ErrFull.Error()+memoryRemedy)
			})
		}
	}

	b.claim, err = a.runtime.output.Run(ctx, a.lease.Pipeline, exemptBytes+footprint(in), func(ctx context.Context) error {
		err := a.process(ctx, b, chain, in, hasOnError)
		if err != nil {
			b.good, b.bad, b.yields, b.counts = nil, nil, nil, api.Counts{}
		}
		return err
	}, waiting)
	if slow != nil {
		slow.Stop()
	}
	return err
}

// process runs the steps over the records of a batch.
func (a *attempt) process(ctx context.Context, b *batch, chain *steps.Chain, in []connector.Record, hasOnError bool) error {
	b.counts.Read = uint64(len(in))
	size := 0
	for rest := in; len(rest) > 0; {
		out, consumed, filtered, err := chain.Run(ctx, rest)
		if err != nil {
			return err
		}
		setOrigins(chain, rest[:consumed], out)
		rest = rest[consumed:]
		b.counts.Filtered += uint64(filtered)
		if b.inputs != nil {
			b.addYields(chain, out, consumed)
		}

		if b.good == nil {
			b.good = make([]connector.Record, 0, len(out))
		}
		for i := range out {
			size += out[i].Size()
			if out[i].Err == nil {
				b.good = append(b.good, out[i])
				continue
			}
			b.bad = append(b.bad, out[i])
			if steps.ExceededLimit(out[i].Err) {
				a.overruns.add(&out[i], time.Now())
			}
		}

		if size > maxCommitBytes || len(b.good)+len(b.bad) > maxCommitRecords {
			return b.overflow(in, a.env.MaxRecords())
		}
		if len(rest) > 0 && !hasOnError {
			if err := a.failOn(b.bad...); err != nil {
				return err // the rest may time out too, record by record
			}
		}
	}
	return nil
}

// setOrigins links the good results of a run of the steps to the records that it has consumed.
func setOrigins(chain *steps.Chain, consumed, out []connector.Record) {
	for i := range consumed {
		n := chain.Yield(i)
		for j := range n {
			if out[j].Err == nil {
				out[j].Origin = &consumed[i]
				out[j].Ordinal = j
			}
		}
		out = out[n:]
	}
}

// overflow asks for smaller batches. A single record that overflows a commit is bad.
func (b *batch) overflow(in []connector.Record, limit int) error {
	if limit > 1 && len(in) > 1 {
		return tooLarge{errors.New("the steps make the batch too large for one commit")}
	}
	b.good, b.bad, b.yields, b.counts.Filtered = nil, in, make([]yield, len(in)), 0
	for i := range in {
		b.yields[i].bad = &in[i]
		in[i].Err = fmt.Errorf("the steps turn this record into more than %d records or %d MiB", maxCommitRecords, maxCommitBytes>>20)
	}
	return nil
}

// warnOfNotices returns the records that are not notices.
func warnOfNotices(env *connector.Env, records []connector.Record) []connector.Record {
	return slices.DeleteFunc(records, func(r connector.Record) bool {
		notice, isNotice := r.Err.(connector.Notice)
		if isNotice {
			env.Warn(notice)
		}
		return isNotice
	})
}

// mayLoop reports whether a source can read events that a pipeline has written.
func mayLoop(s *api.Source) bool {
	return s.Queue != "" || s.Topic != "" || s.Kafka != nil || s.Plugin != nil
}

// countHops ends cycles of pipelines, such as a sink that feeds its own source.
func countHops(records []connector.Record) {
	for i := range records {
		r := &records[i]
		hops, _ := strconv.Atoi(r.Attribute(hopsAttribute))
		switch {
		case r.Err != nil:
		case hops >= api.MaxHops:
			r.Err = fmt.Errorf("the record has passed through %d pipelines, which is the limit; check whether a sink feeds its own source", hops)
		default:
			r.SetAttribute(hopsAttribute, strconv.Itoa(max(hops, 0)+1))
		}
	}
}

// liveChain follows the steps of a changing definition.
type liveChain struct {
	*steps.Chain
	of *api.Task
}

func (c *liveChain) use(ctx context.Context, env connector.Env, t *api.Task) error {
	if c.of == t || (c.of != nil && reflect.DeepEqual(c.of.Spec.Steps, t.Spec.Steps)) {
		c.of = t
		return nil
	}

	c.close()
	env.Task = *t
	chain, err := openSteps(ctx, env)
	if err == nil {
		c.Chain, c.of = chain, t
	}
	return err
}

func (c *liveChain) close() {
	if c.Chain != nil {
		_ = c.Close() // only plug-ins can fail here, and their results are all in
	}
	*c = liveChain{}
}

func openSteps(ctx context.Context, env connector.Env) (*steps.Chain, error) {
	return steps.Open(ctx, env.Task.Spec.Steps, func(ctx context.Context, p *api.Plugin) (steps.Processor, error) {
		return plugin.OpenStep(ctx, env, p)
	})
}
