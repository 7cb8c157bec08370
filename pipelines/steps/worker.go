package steps

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/steps/internal/event"
	"nekoq/services/record"
	"nekoq/services/sandbox"
)

const (
	// workerTime is the CPU time for compiling a step, and for running it on one record.
	workerTime = time.Second
	// A call ends with the record that takes its request or its response beyond callBytes, or its duration
	// beyond callTime. Other pipelines then get their turn.
	callBytes = 128 << 10
	callTime  = 50 * time.Millisecond
	// sliceBytes is the memory that a result takes beside its data.
	sliceBytes = 24
)

var (
	workerFunc     = sandbox.Register("pipeline steps", workerTime, serveCall)
	workerPrograms = programCache{inWorker: true, programs: map[string]program{}}
)

// workerRequest asks for a source to be compiled, and to be run on any records.
type workerRequest struct {
	source  string
	records []connector.Record
}

// Fields is the form on the pipe.
func (q *workerRequest) Fields(c *record.Codec) {
	c.String(&q.source)
	record.List(c, &q.records, func(c *record.Codec, r *connector.Record) {
		c.String(&r.Key)
		c.Bytes(&r.Data)
		record.List(c, (*[]mqapi.Header)(&r.Headers), func(c *record.Codec, h *mqapi.Header) {
			c.String(&h.Name)
			c.String(&h.Value)
		})
	})
}

// workerResponse has the error of the source, or else the outcomes of the first records, at least one.
type workerResponse struct {
	rejected ruleError
	outcomes []outcome
}

// Fields is the form on the pipe.
func (r *workerResponse) Fields(c *record.Codec) {
	errorField(c, &r.rejected.error)
	record.Int(c, &r.rejected.index)
	record.List(c, &r.outcomes, func(c *record.Codec, o *outcome) {
		record.Int(c, &o.match)
		errorField(c, &o.err)
		record.List(c, &o.data, func(c *record.Codec, data *[]byte) {
			c.Bytes(data)
			if !c.Writing() {
				*data = bytes.Clone(*data) // a small result must not keep the whole response alive
			}
		})
	})
}

func errorField(c *record.Codec, err *error) {
	failed, text := *err != nil, ""
	if failed {
		text = fmt.Sprintf("%.1000s", (*err).Error())
	}
	c.Bool(&failed)
	c.String(&text)
	if failed {
		*err = errors.New(text)
	}
}

// serveCall runs in a worker.
func serveCall(encoded []byte) ([]byte, error) {
	request, err := record.Decode[workerRequest](encoded)
	if err != nil {
		return nil, err
	}
	run, err := workerPrograms.get(request.source)
	if err != nil {
		rule, _ := errors.AsType[ruleError](err)
		return record.Encode(&workerResponse{rejected: ruleError{err, rule.index}}), nil
	}

	var response workerResponse
	var e event.Event
	size, began := 0, time.Now()
	for i := range request.records {
		sandbox.RestartTimer()
		e.Load(&request.records[i])

		var o outcome
		o.err = run(&e, &o)
		response.outcomes = append(response.outcomes, o)

		for _, data := range o.data {
			size += len(data) + sliceBytes
		}
		if size > callBytes || time.Since(began) > callTime {
			break
		}
	}
	return record.Append(make([]byte, 0, size), &response), nil
}

func callWorker(ctx context.Context, s *step, records []connector.Record) (workerResponse, error) {
	var total tally
	total.add(records)
	request := record.Append(make([]byte, 0, len(s.source)+total.footprint()), &workerRequest{s.source, records})

	encoded, err := workerFunc.Call(ctx, request)
	if err != nil {
		return workerResponse{}, err
	}
	return record.Decode[workerResponse](encoded)
}

// checkInWorker is like checkLocally.
func checkInWorker(ctx context.Context, s *step) (rejected, err error) {
	response, err := callWorker(ctx, s, nil)
	if failure, ok := errors.AsType[*sandbox.Failure](err); ok {
		return fmt.Errorf("compiling it %s: simplify it, or split it into several steps", failure.Reason), nil
	}
	if response.rejected.error != nil {
		return response.rejected, nil
	}
	return nil, err
}

// remote runs one step in workers, on as many records in a call as fit.
type remote struct {
	step     *step
	records  []connector.Record // those that remain
	outcomes []outcome          // of the first of them
	suspects int                // so many of them were in a call that exceeded a limit, and now go one by one
}

// next returns the outcome of the next record. A record is blamed for a limit only if it was alone in its call.
func (r *remote) next(ctx context.Context) (*outcome, error) {
	for len(r.outcomes) == 0 {
		n := 1
		for size := r.records[0].Size(); r.suspects == 0 && n < len(r.records) && size < callBytes; n++ {
			size += r.records[n].Size()
		}

		response, err := callWorker(ctx, r.step, r.records[:n])
		switch failure, failed := errors.AsType[*sandbox.Failure](err); {
		case failed && n > 1:
			r.suspects = n
		case failed:
			r.outcomes = []outcome{{err: failure}}
		case err != nil:
			return nil, err
		case response.rejected.error != nil:
			return nil, response.rejected
		default:
			r.outcomes = response.outcomes
		}
	}

	o := r.outcomes[0]
	r.skip(1)
	return &o, nil
}

func (r *remote) skip(n int) {
	r.records, r.suspects = r.records[n:], max(r.suspects-n, 0)
	if r.outcomes = r.outcomes[min(n, len(r.outcomes)):]; len(r.outcomes) == 0 {
		r.outcomes = nil
	}
}
