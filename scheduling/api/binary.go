package api

import (
	"slices"

	"nekoq/services/operation"
	"nekoq/services/record"
)

// Workers and servers exchange polls for every run, so polls have a binary encoding on the client port.
// Add new fields at the end of Fields, guarded by Codec.More.

var (
	maxRunning = operation.ListLimit[PollRequest]("Running")
	maxDone    = operation.ListLimit[PollRequest]("Done")
	maxLog     = operation.ListLimit[PollRequest]("Log")
)

// Append appends the binary encoding of r to b.
func (r *PollRequest) Append(b []byte) []byte { return record.Append(b, r) }

// Decode parses the encoding written by Append.
func (r *PollRequest) Decode(b []byte) error { return operation.DecodeFields(b, r) }

// Fields encodes or decodes the fields of r in wire order.
func (r *PollRequest) Fields(c *record.Codec) {
	c.String(&r.Worker)
	record.Int(c, &r.Wait)
	c.Bool(&r.Leaving)
	c.Bool(&r.ReportOnly)

	c.Within(maxRunning)
	record.List(c, &r.Running, func(c *record.Codec, x *RunningRun) {
		c.String(&x.Run)
		c.Uint(&x.Token)
		record.Int(c, &x.Progress)
	})
	c.Within(maxDone)
	record.List(c, &r.Done, func(c *record.Codec, x *DoneRun) {
		c.String(&x.Run)
		c.Uint(&x.Token)
		c.String(&x.Outcome)
		record.Int(c, &x.Status)
		c.String(&x.Output)
	})
	c.Within(maxLog)
	record.List(c, &r.Log, func(c *record.Codec, x *LogText) {
		c.String(&x.Run)
		c.Uint(&x.Token)
		c.String(&x.Text)
	})
	if c.More(r.TraceContext || r.Timeouts) {
		c.Bool(&r.TraceContext)
	}
	if c.More(r.Timeouts) {
		c.Bool(&r.Timeouts)
	}
}

// Append appends the binary encoding of p to b.
func (p *Polled) Append(b []byte) []byte { return record.Append(b, p) }

// Decode parses the encoding written by Append.
func (p *Polled) Decode(b []byte) error { return operation.DecodeFields(b, p) }

// Fields encodes or decodes the fields of p in wire order.
func (p *Polled) Fields(c *record.Codec) {
	record.List(c, &p.Runs, assignmentFields)
	record.List(c, &p.Cancel, (*record.Codec).String)
	record.List(c, &p.Refused, func(c *record.Codec, x *RefusedRun) {
		c.String(&x.Run)
		c.String(&x.Code)
		c.String(&x.Message)
	})

	traced := slices.ContainsFunc(p.Runs, func(a Assignment) bool { return a.Traceparent != "" })
	hasDeadlines := len(p.Timeouts) > 0 || slices.ContainsFunc(p.Runs, func(a Assignment) bool { return a.StartWithin != 0 })
	if c.More(traced || hasDeadlines) {
		for i := range p.Runs {
			c.String(&p.Runs[i].Traceparent)
			c.String(&p.Runs[i].Tracestate)
		}
	}

	if c.More(hasDeadlines) {
		record.List(c, &p.Timeouts, func(c *record.Codec, x *RunTimeout) {
			c.String(&x.Run)
			c.Uint(&x.Token)
			record.Int(c, &x.Timeout)
		})
		for i := range p.Runs {
			record.Int(c, &p.Runs[i].StartWithin)
		}
	}
}

func assignmentFields(c *record.Codec, a *Assignment) {
	for _, text := range [...]*string{&a.Run, &a.Area, &a.Job, &a.Queue, &a.Input} {
		c.String(text)
	}
	c.Uint(&a.Token)
	c.Time(&a.Due)
	c.Uint(&a.Attempt)
	record.Int(c, &a.Shard)
	record.Int(c, &a.Shards)
	record.Int(c, &a.Timeout)
	c.StringMap(&a.Params)
}
