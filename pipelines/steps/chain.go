package steps

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
	"nekoq/pipelines/steps/internal/template"
)

// Limits of all records that one record of the source may turn into.
const (
	MaxResults     = 1000
	MaxResultBytes = 2 * api.MaxRecordBytes
)

// maxRunRecords is the output at which Run stops early.
const maxRunRecords = 10 * api.MaxBatchRecords

var errTooManyResults = fmt.Errorf("the record yields more than %d records or %d bytes", MaxResults, MaxResultBytes)

// Processor is a step that runs in a plug-in.
type Processor interface {
	// Process returns one result for each record. After an error the processor is unusable, unless the
	// runtime only lacked the memory for the results.
	Process(ctx context.Context, records []connector.Record) ([]Result, error)
	Close() error
}

// Result is what became of one record: any number of records, or the reason why it is bad.
type Result struct {
	Records []connector.Record
	Err     error
}

// Chain runs the steps of a pipeline. One goroutine uses it.
type Chain struct {
	stages []stage
	steps  int
	yields []int // of the last Run
}

// stage is a plug-in or an isolated step, which take many records at once, or the steps between those. They
// take one record after the other, so that they share the work of parsing it.
type stage struct {
	steps  []step
	plugin Processor
}

// Open compiles steps and starts their plug-ins. If plugin is nil, it rejects plug-in steps.
func Open(ctx context.Context, steps []api.Step, plugin func(context.Context, *api.Plugin) (Processor, error)) (*Chain, error) {
	prepared, err := prepare(ctx, steps)
	if err != nil {
		return nil, err
	}

	c := &Chain{steps: len(steps)}
	for i, s := range prepared {
		if err := c.add(ctx, s, steps[i].Plugin, plugin); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

func (c *Chain) add(ctx context.Context, s step, p *api.Plugin, plugin func(context.Context, *api.Plugin) (Processor, error)) (err error) {
	added, last := stage{steps: []step{s}}, len(c.stages)-1
	switch {
	case p != nil && plugin == nil:
		return invalid(s.field, errors.New("plug-ins run only in a runtime: leave this step out to try the others"))
	case p != nil:
		if added.plugin, err = plugin(ctx, p); err != nil {
			return fmt.Errorf("%s: %w", s.field, err)
		}
	case !s.isolated && last >= 0 && c.stages[last].plugin == nil && !c.stages[last].steps[0].isolated:
		c.stages[last].steps = append(c.stages[last].steps, s)
		return nil
	}
	c.stages = append(c.stages, added)
	return nil
}

// Close ends the plug-ins.
func (c *Chain) Close() (err error) {
	for _, s := range c.stages {
		if s.plugin != nil {
			err = errors.Join(err, s.plugin.Close())
		}
	}
	return err
}

// Run passes records through the steps, in order. A bad record comes out once, as it was read, with Err
// and without any other result. Filtered counts the records that yield nothing.
//
// Run consumes at least one record, and stops early once out has about api.MaxBatchBytes or ten times
// api.MaxBatchRecords, or after a record on which a step exceeded its time or memory. It fails only if a
// plug-in fails, a worker cannot run or the context ends.
func (c *Chain) Run(ctx context.Context, in []connector.Record) (out []connector.Record, consumed, filtered int, err error) {
	if len(c.stages) == 0 {
		return in, len(in), 0, nil
	}

	results := make([]Result, len(in))
	for i := range in {
		results[i].Err = in[i].Err
		if in[i].Err == nil {
			results[i].Records = in[i : i+1]
		}
	}
	for i, s := range c.stages {
		// The input of the first stage is the source's, and that of later ones is the output of steps.
		var input tally
		for j := 0; i > 0 && j < len(results); j++ {
			input.add(results[j].Records)
		}

		if s.plugin != nil {
			results, err = runPlugin(ctx, s, results)
		} else {
			p := pass{steps: s.steps, claim: quota.FromContext(ctx), inputBytes: input.footprint(), local: local{programs: make([]program, c.steps)}}
			results, err = p.run(ctx, in, results)
		}
		if err != nil {
			return nil, 0, 0, err
		}
		clear(results[len(results):cap(results)]) // what did not fit is computed again by the next Run
	}

	var total tally
	c.yields = c.yields[:0]
	for i, result := range results {
		before := len(out)
		if result.Err != nil {
			total.bytes += len(result.Err.Error())
			bad := in[i]
			bad.Err = result.Err
			out = append(out, bad)
		} else {
			out = append(out, result.Records...)
			if len(result.Records) == 0 {
				filtered++
			}
		}
		c.yields = append(c.yields, len(out)-before)
	}

	total.add(out)
	return out, len(results), filtered, quota.FromContext(ctx).Keep(total.footprint())
}

// Yield returns how many records the last Run has made of one that it consumed.
func (c *Chain) Yield(consumed int) int {
	if len(c.stages) == 0 {
		return 1
	}
	return c.yields[consumed]
}

func recordsOf(results []Result) []connector.Record {
	records := make([]connector.Record, 0, len(results))
	for _, result := range results {
		records = append(records, result.Records...)
	}
	return records
}

// runPlugin is like pass.run. The plug-in sees the records beyond a full batch again in the next Run.
func runPlugin(ctx context.Context, s stage, results []Result) ([]Result, error) {
	records := recordsOf(results)
	if len(records) == 0 {
		return results, nil
	}
	processed, err := s.plugin.Process(ctx, records)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.steps[0].field, err)
	}

	var total tally
	for i := range results {
		if n := len(results[i].Records); n > 0 {
			results[i] = s.steps[0].merge(records[:n], processed[:n])
			records, processed = records[n:], processed[n:]
		}
		total.add(results[i].Records)
		if total.fillsBatch() {
			return results[:i+1], nil
		}
	}
	return results, nil
}

// merge joins a plug-in's results for the records that stem from one record of the source.
func (s *step) merge(records []connector.Record, results []Result) (merged Result) {
	var total tally
	for i, result := range results {
		if result.Err == nil {
			result.Err = total.addResults(result.Records)
		}
		if result.Err != nil {
			return s.reject(result.Err)
		}
		numberResults(&records[i], result.Records)
		merged.Records = append(merged.Records, result.Records...)
	}
	return merged
}

// reject shortens the reason, because it may quote the record and becomes a header.
func (s *step) reject(err error) Result {
	return Result{Err: fmt.Errorf("%s: %.900s", s.field, strings.ToValidUTF8(err.Error(), "?"))}
}

// numberResults makes the IDs of several results unique, in a way that repeats when the record does.
func numberResults(from *connector.Record, results []connector.Record) {
	if len(results) < 2 {
		return
	}
	id := from.Attribute("id")
	for i := range results {
		if results[i].Attribute("id") == id {
			results[i].SetAttribute("id", id+"#"+strconv.Itoa(i+1))
		}
	}
}

// tally measures records.
type tally struct{ records, headers, bytes int }

func (t *tally) footprint() int { return quota.Footprint(t.records, t.headers, t.bytes) }

func (t *tally) add(records []connector.Record) {
	t.records += len(records)
	for i := range records {
		t.headers += len(records[i].Headers)
		t.bytes += records[i].Size()
	}
}

func (t *tally) fillsBatch() bool { return t.records >= maxRunRecords || t.bytes >= api.MaxBatchBytes }

// addResults checks the limits of what one record of the source yields.
func (t *tally) addResults(records []connector.Record) error {
	for i := range records {
		if len(records[i].Data) > api.MaxRecordBytes {
			return template.ErrTooLarge
		}
	}
	t.add(records)
	if t.records > MaxResults || t.bytes > MaxResultBytes {
		return errTooManyResults
	}
	return nil
}
