package client

import (
	"context"

	mqapi "nekoq/mq/api"
	numgenapi "nekoq/numgen/api"
	jobsapi "nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/txn/api"
	warehouseapi "nekoq/warehouse/api"
	configapi "nekoq/warehouse/config/api"
)

// Step is one operation of a cross-service transaction; see [Client.Transact].
type Step interface {
	encode(context.Context) (api.Step, error)
	decode(resp []byte) error
}

// StepOf is a Step with a typed response. Transact stores the response in Answer if the transaction succeeds.
type StepOf[Q, A any] struct {
	call    *operation.Call[Q, A]
	request *Q
	Answer  *A
}

// NewStep returns a step for any operation that is allowed in transactions, such as areas.create.
func NewStep[Q, A any](call *operation.Call[Q, A], req *Q) *StepOf[Q, A] {
	return &StepOf[Q, A]{call: call, request: req}
}

func (s *StepOf[Q, A]) encode(ctx context.Context) (api.Step, error) {
	request := any(s.request)
	if p, ok := request.(*Publication); ok && p != nil {
		if p.Queue != "" {
			return api.Step{}, errs.New(errs.InvalidArgument, "the step %s cannot name queue %q; use EnqueueStep, or NewStep with mq.enqueue", s.call.Name, p.Queue)
		}
		request = p.WithTrace(Traceparent(ctx))
	}
	if r, ok := request.(*mqapi.EnqueueRequest); ok && r != nil {
		request = r.WithTrace(Traceparent(ctx))
	}
	if r, ok := request.(*jobsapi.RunJobRequest); ok && r != nil && r.Traceparent == "" {
		traced := *r
		traced.Traceparent, traced.Tracestate = Traceparent(ctx)
		request = &traced
	}
	if t, ok := request.(*warehouseapi.Txn); ok && t != nil {
		if err := validateOps(t); err != nil {
			return api.Step{}, err
		}
	}
	b, err := encodeRequest(request)
	return api.Step{Do: s.call.Name, With: b}, err
}

func (s *StepOf[Q, A]) decode(resp []byte) error {
	s.Answer = new(A)
	return operation.Decode(resp, s.Answer)
}

// Transact applies steps of any services atomically, and returns the resulting store revision. If a step
// is rejected, none takes effect, and the error names the step.
//
//	_, err := c.Transact(ctx,
//		c.KV().Txn().If(client.IfMissing("orders/17")).Then(client.OpPut("orders/17", order)).Step(),
//		client.PublishStep("orders", client.NewMessageOf("order.created", order)))
func (c *Client) Transact(ctx context.Context, steps ...Step) (revision uint64, err error) {
	r := api.Request{Steps: make([]api.Step, len(steps))}
	for _, s := range steps {
		if settle, ok := s.(*StepOf[SettleMessages, mqapi.Settled]); ok {
			noteOwnSettlements(settle.request) // Call comes too late if a step cannot be encoded
		}
	}
	for i, s := range steps {
		if r.Steps[i], err = s.encode(ctx); err != nil {
			return 0, err
		}
	}

	resp, err := Call(ctx, c, &api.Transact, &r)
	if err != nil {
		return 0, err
	}
	if len(resp.Answers) != len(steps) {
		return 0, errs.New(errs.ProtocolViolation, "%d steps returned %d responses", len(steps), len(resp.Answers))
	}
	for i, s := range steps {
		if err := s.decode(resp.Answers[i]); err != nil {
			return 0, err
		}
		switch s := s.(type) {
		case *StepOf[Publication, Published]:
			c.reportUnrouted(s.request.Topic, s.request.Messages, s.Answer)
		case *StepOf[mqapi.FinishRequest, Published]:
			c.reportUnrouted(s.request.Topic, nil, s.Answer)
		}
	}
	return resp.Revision, nil
}

// Step returns t as a step of a cross-service transaction. If its conditions do not hold, that whole
// transaction fails, so t must have no Else branch.
func (t *Txn) Step() *StepOf[warehouseapi.Txn, TxnResult] {
	return NewStep(&warehouseapi.Transact, &t.req)
}

// PublishStep returns a step that publishes messages. For a delay or a time, as in [MQ.Send], use
//
//	client.NewStep(&mqapi.Publish, &client.Publication{Topic: topic, Messages: messages, At: at})
func PublishStep(topic string, messages ...NewMessage) *StepOf[Publication, Published] {
	return NewStep(&mqapi.Publish, &Publication{Topic: topic, Messages: messages})
}

// EnqueueStep returns a step that publishes messages straight to a queue. For a delay or a time, use
//
//	client.NewStep(&mqapi.Enqueue, &mqapi.EnqueueRequest{Queue: queue, Messages: messages, At: at})
func EnqueueStep(queue string, messages ...NewMessage) *StepOf[mqapi.EnqueueRequest, Published] {
	return NewStep(&mqapi.Enqueue, &mqapi.EnqueueRequest{Queue: queue, Messages: messages})
}

// AckStep returns a step that acknowledges messages of a queue. The transaction fails if one of them was
// redelivered to another consumer, so the effects of a message are applied only once. A handler that has sent
// such a step is never acknowledged late, even if the transaction has failed and the handler returns nil.
func AckStep(queue string, messages ...Message) *StepOf[SettleMessages, mqapi.Settled] {
	r := SettleMessages{Queue: queue, Action: mqapi.Ack, Receipts: make([]string, len(messages))}
	for i := range messages {
		r.Receipts[i] = messages[i].Receipt
	}
	return NewStep(&mqapi.Settle, &r)
}

// ConfigStep returns a step that publishes the content of a configuration item.
func ConfigStep(area, group, key string, content []byte) *StepOf[configapi.PublishRequest, configapi.Item] {
	return NewStep(&configapi.Publish, &configapi.PublishRequest{
		Address: configapi.Address{Area: area, Group: group, Key: key},
		Bytes:   content,
	})
}

// IDsStep returns a step that generates IDs. A transaction that fails leaves no gap in a sequence.
func IDsStep(name string, count int) *StepOf[numgenapi.IDsRequest, numgenapi.IDs] {
	return NewStep(&numgenapi.Issue, &numgenapi.IDsRequest{Name: name, Count: count})
}

// RunJobStep returns a step that starts a run of a job.
func RunJobStep(area, name string, params map[string]string) *StepOf[jobsapi.RunJobRequest, JobResult] {
	return NewStep(&jobsapi.RunJob, &jobsapi.RunJobRequest{Area: area, Job: name, Params: params})
}
