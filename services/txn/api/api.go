// Package api declares the cross-service transaction and its messages. The server and its clients share it.
package api

import (
	"encoding/json"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// Transact runs operations of several services atomically.
var Transact = operation.Call[Request, Answer]{
	Name: "system.txn", Method: 0x0045, Effect: operation.Write, Route: "POST /v1/txn", Summary: "Run several operations atomically",
	Text: "Each step names an operation and gives its request, with the same fields as over HTTP, including path and query parameters. " +
		"The steps are applied in order and atomically. If one is rejected, none takes effect, and the error names that step. " +
		"Steps also act as conditions: the if_revision field of many operations, warehouse.txn with if and no else, or the acknowledgement of a message. " +
		"An operation's description says whether it can be a step.",
	Needs: func(*Request) []auth.Demand {
		return []auth.Demand{{Action: auth.Write, Resource: auth.Resource{Service: "system", Kind: "transactions"}}}
	},
}

// Request lists the steps of a transaction.
type Request struct {
	Steps []Step `json:"steps" minItems:"1" maxCount:"1000" setting:"txn.max_steps" doc:"Steps to run, in order. Maximum txn.max_steps."`
}

// Step is one operation of a transaction: Do is its name, and With its request.
type Step struct {
	Do   string          `json:"do" maxBytes:"128" doc:"Name of the operation, such as mq.publish."`
	With json.RawMessage `json:"with,omitempty" maxBytes:"16777216" doc:"Request of the operation."`
	// Native is true if With is encoded as on the client port, and false if it is JSON as over HTTP.
	Native bool `json:"-"`
}

// Answer is the response of [Transact]. Each step's response has the same encoding as its request.
type Answer struct {
	Revision uint64            `json:"revision,omitempty" doc:"Store revision after the transaction."`
	Answers  []json.RawMessage `json:"answers" doc:"Response of each step, in order."`
}

// Append appends the client-port encoding to b: the name and the request of each step.
func (r *Request) Append(b []byte) []byte {
	b = record.AppendUints(b, uint64(len(r.Steps)))
	for i := range r.Steps {
		b = record.AppendBytes(record.AppendBytes(b, r.Steps[i].Do), r.Steps[i].With)
	}
	return b
}

var maxSteps = operation.ListLimit[Request]("Steps")

// Decode parses the output of Append. The steps' requests are slices of b.
func (r *Request) Decode(b []byte) error {
	in := record.NewReader(b)
	in.Within(maxSteps)
	r.Steps = make([]Step, in.CountOf(2 /* minBytes */))
	for i := range r.Steps {
		r.Steps[i] = Step{Do: string(in.Bytes()), With: in.Bytes(), Native: true}
	}

	if err := in.Rejected(); err != nil {
		return err
	}
	if in.Failed() || in.Len() > 0 {
		return errs.New(errs.ProtocolViolation, "cannot decode the transaction")
	}
	return nil
}

// Append appends the client-port encoding to b.
func (a *Answer) Append(b []byte) []byte {
	b = record.AppendUints(b, a.Revision, uint64(len(a.Answers)))
	for _, resp := range a.Answers {
		b = record.AppendBytes(b, resp)
	}
	return b
}

// Decode parses the output of Append. The steps' responses are slices of b.
func (a *Answer) Decode(b []byte) error {
	in := record.NewReader(b)
	a.Revision = in.Uint()
	a.Answers = make([]json.RawMessage, 0, min(in.Count(), 1024))
	for in.Len() > 0 && !in.Failed() {
		a.Answers = append(a.Answers, in.Bytes())
	}
	if in.Failed() {
		return errs.New(errs.ProtocolViolation, "cannot decode the transaction's response")
	}
	return nil
}
