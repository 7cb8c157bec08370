package pipelines

import (
	"context"
	"fmt"
	"slices"
	"strings"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/auth"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// warningsOf returns the effects of a definition that its author is unlikely to expect.
func (s *Service) warningsOf(ctx context.Context, pipeline string, spec *api.Spec) (warnings []string, err error) {
	for _, find := range []func(context.Context, string, *api.Spec) (string, error){s.warnOfUnroutable, s.warnOfLoop} {
		warning, err := find(ctx, pipeline, spec)
		if err != nil {
			return nil, err
		}
		if warning != "" {
			warnings = append(warnings, warning)
		}
	}
	return warnings, nil
}

// warnOfUnroutable warns that the queue of a topic source leaves no message unroutable, where publishers may rely on that.
func (s *Service) warnOfUnroutable(ctx context.Context, _ string, spec *api.Spec) (string, error) {
	if spec.Source.Topic == "" {
		return "", nil
	}
	topic, err := s.topic(ctx, spec.Source.Topic)
	if topic == nil {
		return "", err
	}

	var effect string
	switch {
	case topic.Exchange != nil:
		effect = fmt.Sprintf("exchange %q, so a mandatory publish is never returned, and an alternate exchange gets nothing", topic.Name)
	case topic.Alternate != "":
		effect = fmt.Sprintf("topic %q, so its alternate topic gets nothing", topic.Name)
	default:
		return "", nil
	}
	return "the pipeline's queue takes every message of " + effect + ". A message that the sink does not route is lost. " +
		"To move only some messages, bind a queue of your own, and name it in source.queue", nil
}

// maxNamedInLoop limits the pipelines that a warning names.
const maxNamedInLoop = 8

// warnOfLoop warns if what a pipeline publishes can come back to it. Keys and filters may keep that from happening.
func (s *Service) warnOfLoop(ctx context.Context, pipeline string, spec *api.Spec) (string, error) {
	if api.SourceQueue(pipeline, &spec.Source) == "" || len(outputsOf(spec)) == 0 {
		return "", nil
	}
	loop, err := s.findLoop(ctx, pipeline, spec)
	if loop == nil {
		return "", err
	}

	for i, name := range loop {
		if name != pipeline && !auth.AllowsAll(s.deps.Auth) && !auth.May(ctx, s.deps.Auth, api.Get.Needs(&api.Ref{Name: name})) {
			loop[i] = "(hidden)"
		}
	}
	if len(loop) > maxNamedInLoop {
		loop = append(loop[:maxNamedInLoop], "…")
	}
	return fmt.Sprintf("the pipeline is part of a loop (%s -> %s). A message that goes round is delivered again each time, "+
		"and becomes a bad record after %d pipelines. Make sure that bindings or a filter step end the loop",
		strings.Join(loop, " -> "), pipeline, api.MaxHops), nil
}

// address is a topic or a queue. Exactly one field is set.
type address struct{ topic, queue string }

func outputsOf(spec *api.Spec) (outputs []address) {
	for _, name := range spec.Topics() {
		outputs = append(outputs, address{topic: name})
	}
	if spec.Sink.Queue != "" {
		outputs = append(outputs, address{queue: spec.Sink.Queue})
	}
	return outputs
}

// inputOf takes the source of a pipeline that reads messages.
func inputOf(source *api.Source) address {
	return address{topic: source.Topic, queue: source.Queue}
}

// findLoop returns the pipelines through which a pipeline's output reaches its source, beginning with that pipeline, or nil.
func (s *Service) findLoop(ctx context.Context, pipeline string, spec *api.Spec) ([]string, error) {
	consumers, err := s.consumersExcept(ctx, pipeline)
	if err != nil {
		return nil, err
	}

	// A breadth-first search, which remembers the pipelines that have led to each address.
	var unvisited []address
	paths := map[address][]string{}
	reach := func(path []string, addresses []address) {
		for _, d := range addresses {
			if paths[d] == nil {
				paths[d] = path
				unvisited = append(unvisited, d)
			}
		}
	}

	reach([]string{pipeline}, outputsOf(spec))
	for ; len(unvisited) > 0; unvisited = unvisited[1:] {
		at := unvisited[0]
		if at == inputOf(&spec.Source) {
			return paths[at], nil
		}

		routed, err := s.routesOf(ctx, at.topic)
		if err != nil {
			return nil, err
		}
		reach(paths[at], routed)
		for _, c := range consumers[at] {
			reach(append(slices.Clip(paths[at]), c.pipeline), c.outputs)
		}
	}
	return nil, nil
}

// consumer is a pipeline that reads a topic or a queue.
type consumer struct {
	pipeline string
	outputs  []address
}

// consumersExcept returns the other pipelines by what they read.
func (s *Service) consumersExcept(ctx context.Context, pipeline string) (map[address][]consumer, error) {
	consumers := map[address][]consumer{}
	err := replica.WithView(ctx, s.deps.Replica, replica.Stale, func(view *state.View) error {
		return table.Scan(view, "", func(e *table.Entry) bool {
			spec, err := storedSpec(&e.Pipeline)
			if err == nil && e.Name != pipeline && api.SourceQueue(e.Name, &spec.Source) != "" {
				input := inputOf(&spec.Source)
				consumers[input] = append(consumers[input], consumer{e.Name, outputsOf(spec)})
			}
			return true
		})
	})
	return consumers, err
}

// routesOf returns where a topic may pass its messages. The name may be empty.
func (s *Service) routesOf(ctx context.Context, name string) (routes []address, err error) {
	if name == "" {
		return nil, nil
	}
	topic, err := s.topic(ctx, name)
	if topic == nil {
		return nil, err
	}
	if topic.Alternate != "" {
		routes = append(routes, address{topic: topic.Alternate})
	}

	topics, err := s.deps.Topics()
	if err != nil {
		return nil, err
	}
	bound, err := topics.ListBindings(ctx, &mqapi.ListBindingsRequest{Topic: name, Stale: true})
	if err != nil {
		return nil, err
	}
	for _, b := range bound.Bindings {
		routes = append(routes, address{topic: b.Destination, queue: b.Queue})
	}
	return routes, nil
}
