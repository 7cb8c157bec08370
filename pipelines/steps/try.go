package steps

import (
	"bytes"
	"context"
	"fmt"
	"strconv"

	"nekoq/internal/textfile"
	"nekoq/mq/cloudevents"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/rawjson"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/sandbox"
)

// Limits of the response to Try.
const (
	maxTriedResults    = 1000
	maxTriedEventBytes = 1 << 20
	maxTriedBytes      = 4 << 20
)

var sampleKind = connector.NewKind("/pipelines/try", "sample", connector.JSONType)

// Sample converts a CloudEvent in the JSON format, which is any object with a specversion. Any other JSON
// value becomes the data of an event whose ID is index+1.
func Sample(index int, sample []byte) (connector.Record, error) {
	if len(sample) > api.MaxRecordBytes {
		return connector.Record{}, errs.New(errs.InvalidArgument, "the sample has %d bytes, and the limit is %d", len(sample), api.MaxRecordBytes)
	}
	v, err := rawjson.Parse(textfile.TrimMark([]byte(sample)))
	if err != nil {
		return connector.Record{}, errs.New(errs.InvalidArgument, "the sample is not valid JSON: %v", err)
	}
	if v.Member("specversion").Kind() == rawjson.Missing {
		return sampleKind.Record(strconv.Itoa(index+1), "", bytes.Clone(v.Raw())), nil
	}

	messages, err := cloudevents.OfJSON(v.Raw(), false)
	if err != nil {
		return connector.Record{}, err
	}
	return connector.Record{Key: messages[0].Key, Headers: messages[0].Headers, Data: messages[0].Data}, nil
}

// Try runs steps on samples. An invalid sample is a result with an error. It rejects plug-in steps.
func Try(ctx context.Context, r *api.TryRequest) (*api.Tried, error) {
	chain, err := Open(ctx, r.Steps, nil)
	if err != nil {
		return nil, err
	}
	defer chain.Close()

	tried, size := &api.Tried{Results: []api.TryResult{}}, 0
	for i, sample := range r.Events {
		record, err := Sample(i, sample)
		if err != nil {
			record.Err = err
		}
		out, err := trySample(ctx, chain, record)
		if err != nil {
			return nil, err
		}

		for j := range out {
			result := tryResult(i, &out[j])
			tried.Results, size = append(tried.Results, result), size+len(result.Event)
			if len(tried.Results) > maxTriedResults || size > maxTriedBytes {
				return nil, errs.New(errs.InvalidArgument, "events: the steps yield more than %d records or %d bytes: try fewer samples",
					maxTriedResults, maxTriedBytes).With(errs.Detail{Field: "events"})
			}
			if err := memory.FromContext(ctx).Cover(int64(size)); err != nil {
				return nil, err
			}
		}
	}
	return tried, nil
}

// tryGate bounds the intermediate results of all samples, as a runtime's quota does those of its tasks.
var tryGate = sandbox.NewGate(2)

func trySample(ctx context.Context, chain *Chain, sample connector.Record) ([]connector.Record, error) {
	leave, err := tryGate.Enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()

	out, _, _, err := chain.Run(ctx, []connector.Record{sample})
	return out, err
}

func tryResult(sample int, r *connector.Record) api.TryResult {
	if e, ok := r.Err.(*errs.Error); ok {
		return api.TryResult{Sample: sample, Error: fmt.Sprintf("%.1000s", e.Message)}
	} else if r.Err != nil {
		return api.TryResult{Sample: sample, Error: r.Err.Error()}
	}

	event := r.JSON()
	if len(event) > maxTriedEventBytes {
		return api.TryResult{
			Sample: sample,
			Error:  fmt.Sprintf("the result has %d bytes, and at most %d can be shown: try a smaller sample", len(event), maxTriedEventBytes),
		}
	}
	return api.TryResult{Sample: sample, Event: event, Topic: r.Topic}
}
