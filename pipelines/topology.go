package pipelines

import (
	"context"
	"fmt"
	"slices"

	"nekoq/internal/vhost"
	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// sourceDeliveries keeps the messages of a pipeline that fails for long out of the dead letters.
const sourceDeliveries = 1_000_000

// planTopology checks the topics and queues of a change, and returns the writes that it needs: the missing
// topics that the caller may create, and the queue of a topic source.
func (s *Service) planTopology(ctx context.Context, c *change) (writes []write, err error) {
	if err := s.checkMessaging(ctx, c); err != nil {
		return nil, err
	}
	missing, err := s.missingParts(ctx, c.Name, c.spec)
	if err != nil {
		return nil, err
	}
	for _, part := range missing {
		created, err := part.plan()
		if err != nil {
			return nil, inField(part.Field, err)
		}
		writes = append(writes, created...)
	}

	if c.old == nil {
		return writes, nil
	}
	released, err := s.planRelease(ctx, c.Name, &c.old.Source, &c.spec.Source)
	return append(writes, released...), err
}

// missingPart is a topic, a queue or a binding that an apply creates. A check reports its problem.
type missingPart struct {
	api.Problem
	plan func() ([]write, error)
}

// missingParts returns all that an apply of a definition has to create or repair.
func (s *Service) missingParts(ctx context.Context, pipeline string, spec *api.Spec) (parts []missingPart, err error) {
	for _, name := range spec.Topics() {
		field := topicField(spec, name)
		topic, err := s.topic(ctx, name)
		if err != nil {
			return nil, inField(field, err)
		}
		if topic == nil {
			message, fix := describeMissingTopic(name)
			parts = append(parts, missingPart{
				Problem: api.Problem{Field: field, Message: message, Fix: fix},
				plan:    func() ([]write, error) { return s.planTopic(ctx, pipeline, spec, name) },
			})
		}
	}

	binding, err := s.missingBinding(ctx, pipeline, &spec.Source)
	if err != nil {
		return nil, inField("source.topic", err)
	}
	if binding != nil {
		parts = append(parts, *binding)
	}
	return parts, nil
}

// missingBinding returns nil unless the messages of a source topic do not reach the pipeline's queue.
// The binding is deleted with its topic, and does not come back when an application declares that again.
func (s *Service) missingBinding(ctx context.Context, pipeline string, source *api.Source) (*missingPart, error) {
	if source.Topic == "" {
		return nil, nil
	}
	binding := &mqapi.Binding{Topic: source.Topic, Queue: api.SourceQueue(pipeline, source)}
	if bound, err := s.isBound(ctx, binding); bound || err != nil {
		return nil, err
	}

	topic, err := s.topic(ctx, binding.Topic)
	if err != nil {
		return nil, err
	}
	queue, err := s.queue(ctx, binding.Queue)
	if err != nil {
		return nil, err
	}

	problem := api.Problem{Field: "source.topic", Fix: applyAgain}
	switch {
	case topic == nil:
		problem.Message, problem.Fix = fmt.Sprintf("topic %q was deleted", binding.Topic), "create it, and "+applyAgain
	case whyUnusable(topic) != "":
		problem.Message, problem.Fix = whyUnusable(topic), useQueueTopic+", and "+applyAgain
	case queue == nil:
		problem.Message = describeDeletedQueue(binding.Queue)
	default:
		problem.Message = fmt.Sprintf("the pipeline's queue %q is not bound to topic %q, as after the topic was deleted and created again",
			binding.Queue, binding.Topic)
	}

	queueSpec := mqapi.QueueSpec{MaxDeliveries: sourceDeliveries, Description: sourceDescription(pipeline)}
	return &missingPart{problem, func() ([]write, error) { return s.planBinding(ctx, binding, queueSpec) }}, nil
}

// planTopic creates a missing topic, if the caller may. It gives a topic for bad records a queue of its name,
// to keep them. Other topics get none: a queue that nobody consumes would fill up and block the pipeline.
func (s *Service) planTopic(ctx context.Context, pipeline string, spec *api.Spec, name string) ([]write, error) {
	request := &mqapi.SetTopicRequest{Topic: name, TopicSpec: mqapi.TopicSpec{Description: "Created for pipeline " + pipeline}}
	needs := mqapi.SetTopic.Needs(request)
	binding, forErrors := &mqapi.Binding{Topic: name, Queue: name}, topicField(spec, name) == "on_error.topic"
	if forErrors {
		needs = append(needs, mqapi.Bind.Needs(binding)...)
	} else if spec.Source.Postgres != nil || spec.Source.MySQL != nil {
		request.OrderBy = "header:ce-subject"
	}

	if !auth.AllowsAll(s.deps.Auth) && !auth.May(ctx, s.deps.Auth, needs) {
		return nil, nil
	}
	topics, err := s.deps.Topics()
	if err != nil {
		return nil, err
	}
	writes := []write{writeOf(topics.SetTopic, request)}

	if queue, err := s.queue(ctx, name); !forErrors || queue != nil || err != nil {
		return writes, err // the consumers of an existing queue don't expect these records
	}
	bound, err := s.planBinding(ctx, binding, mqapi.QueueSpec{Description: "Bad records of pipeline " + pipeline})
	return append(writes, bound...), err
}

// planBinding creates a queue and binds it, as far as that has not been done.
func (s *Service) planBinding(ctx context.Context, binding *mqapi.Binding, spec mqapi.QueueSpec) (writes []write, err error) {
	queues, err := s.deps.Queues()
	if err != nil {
		return nil, err
	}
	if bound, err := s.isBound(ctx, binding); bound || err != nil {
		return nil, err
	}

	queue, err := s.queue(ctx, binding.Queue)
	if queue == nil {
		writes = append(writes, writeOf(queues.SetQueue, &mqapi.SetQueueRequest{Queue: binding.Queue, QueueSpec: spec}))
	}
	return append(writes, writeOf(queues.Bind, binding)), err
}

// isBound reports whether a queue gets all messages of a topic.
func (s *Service) isBound(ctx context.Context, binding *mqapi.Binding) (bool, error) {
	topics, err := s.deps.Topics()
	if err != nil {
		return false, err
	}
	list, err := topics.ListBindings(ctx, &mqapi.ListBindingsRequest{Topic: binding.Topic, Queue: binding.Queue, Stale: true})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(list.Bindings, func(b mqapi.Binding) bool { return b.Key == "" && len(b.Headers) == 0 }), nil
}

// planRelease undoes what a topic source has created. next is the source that replaces it, or empty.
func (s *Service) planRelease(ctx context.Context, pipeline string, old, next *api.Source) ([]write, error) {
	binding := mqapi.Binding{Topic: old.Topic, Queue: api.SourceQueue(pipeline, old)}
	if old.Topic == "" || old.Topic == next.Topic || next.Queue == binding.Queue { // with source.queue the user takes the queue over
		return nil, nil
	}
	queues, err := s.deps.Queues()
	if err != nil {
		return nil, err
	}

	if next.Topic != "" {
		if !vhost.Same(old.Topic, next.Topic) {
			return nil, errs.Invalid("source.topic", next.Topic, "a topic in the virtual host of the pipeline's queue; for another, create a new pipeline")
		}
		if bound, err := s.isBound(ctx, &binding); !bound {
			return nil, err
		}
		return []write{writeOf(queues.Unbind, &mqapi.UnbindRequest{Binding: binding})}, nil
	}
	if queue, err := s.queue(ctx, binding.Queue); queue == nil {
		return nil, err
	}
	return []write{writeOf(queues.DeleteQueue, &mqapi.DeleteQueueRequest{Queue: binding.Queue})}, nil
}
