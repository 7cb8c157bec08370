// Package grpcbalance provides a gRPC resolver and load balancer that use NekoQ's service discovery:
//
//	conn, err := grpc.NewClient("nekoq:///orders?area=eu&port=grpc",
//		grpc.WithResolvers(grpcbalance.Resolver(c)), grpc.WithTransportCredentials(creds))
//
// As in package [balance], calls are distributed by weight, prefer the local zone and avoid failing
// instances. Changes in NekoQ take effect within a second. While no NekoQ server responds, the last known
// instances are used. The package is safe for concurrent use.
package grpcbalance

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/base"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"nekoq/client"
	"nekoq/client/balance"
	"nekoq/services/errs"
)

// Scheme is the URI scheme of the targets that Resolver resolves.
const Scheme = "nekoq"

const serviceConfig = `{"loadBalancingConfig": [{"` + Scheme + `": {}}]}`

func init() {
	balancer.Register(base.NewBalancerBuilder(Scheme, pickerBuilder{}, base.Config{HealthCheck: true}))
}

// Resolver returns a resolver for targets such as nekoq:///orders. c must stay open as long as the gRPC connections.
//
// The query parameters area, exact, tag, any_tag, no_tag, versions and where filter the instances, as in
// a discovery query. port selects a named port, and zone is the zone of this program.
func Resolver(c *client.Client) resolver.Builder { return resolverBuilder{c} }

type resolverBuilder struct{ c *client.Client }

func (resolverBuilder) Scheme() string { return Scheme }

func (b resolverBuilder) Build(target resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	options, err := parseOptions(target.URL.Query())
	if err != nil {
		return nil, err
	}
	watch, err := b.c.Naming().Watch(target.Endpoint(), options.Filter)
	if err != nil {
		return nil, err
	}

	r := &serviceResolver{service: target.Endpoint(), cc: cc, group: balance.NewGroup(options), watch: watch, done: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go r.run(ctx)
	return r, nil
}

func parseOptions(q url.Values) (o balance.Options, err error) {
	f := &o.Filter
	for name, values := range q {
		value := values[len(values)-1]
		switch name {
		case "area":
			f.Area = value
		case "exact":
			if f.Exact, err = strconv.ParseBool(value); err != nil {
				return o, errs.Invalid(name, value, "true or false")
			}
		case "tag":
			f.Tags = values
		case "any_tag":
			f.AnyTags = values
		case "no_tag":
			f.NoTags = values
		case "versions":
			f.Versions = value
		case "where":
			f.Where = value
		case "port":
			o.Port = value
		case "zone":
			o.Zone = value
		default:
			return o, errs.Invalid("target", name, "the parameters area, exact, tag, any_tag, no_tag, versions, where, port and zone")
		}
	}
	return o, nil
}

// serviceResolver keeps one gRPC connection up to date with the instances of a service.
type serviceResolver struct {
	service      string
	cc           resolver.ClientConn
	group        *balance.Group
	watch        *client.InstanceWatch
	cancel       context.CancelFunc
	done         chan struct{}
	hadAddresses bool // the last list was not empty
}

// resolveTimeout is how long calls wait for the first instance list before they fail.
const resolveTimeout = 5 * time.Second

func (r *serviceResolver) run(ctx context.Context) {
	defer close(r.done)
	for {
		waitCtx, stop := ctx, context.CancelFunc(func() {})
		if r.watch.Current() == nil {
			waitCtx, stop = context.WithTimeout(ctx, resolveTimeout)
		}
		list, err := r.watch.Next(waitCtx)
		timedOut := waitCtx.Err() != nil && ctx.Err() == nil
		stop()

		switch {
		case err == nil:
			r.updateState(list)
		case ctx.Err() != nil:
			return
		case timedOut:
			if cause := r.watch.Err(); cause != nil {
				err = cause
			}
			r.cc.ReportError(fmt.Errorf("cannot resolve the instances of %s: %w", r.service, err))
		default: // a permanent error
			r.cc.ReportError(err)
			return
		}
	}
}

func (r *serviceResolver) updateState(list *client.Instances) {
	r.group.Update(list.Instances)
	state := resolver.State{ServiceConfig: r.cc.ParseServiceConfig(serviceConfig)}
	for _, address := range r.group.Addresses() {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address, Attributes: attributes.New(groupKey{}, r.group)})
	}

	// Send an empty list only if there are old connections to remove. A call that arrives between that
	// update and ReportError gets gRPC's generic error instead of ours.
	if len(state.Addresses) > 0 || r.hadAddresses {
		_ = r.cc.UpdateState(state)
	}
	r.hadAddresses = len(state.Addresses) > 0
	if !r.hadAddresses {
		r.cc.ReportError(fmt.Errorf("%s has no available instance in area %s; see nekoq svc show %s", r.service, list.Area, r.service))
	}
}

// ResolveNow does nothing, because the watch pushes changes.
func (r *serviceResolver) ResolveNow(resolver.ResolveNowOptions) {}

func (r *serviceResolver) Close() {
	r.cancel()
	<-r.done
	r.watch.Close()
}

type groupKey struct{}

// pickerBuilder builds a picker whenever the set of ready connections changes.
type pickerBuilder struct{}

func (pickerBuilder) Build(info base.PickerBuildInfo) balancer.Picker {
	p := picker{ready: map[string]balancer.SubConn{}}
	for conn, connInfo := range info.ReadySCs {
		p.ready[connInfo.Address.Addr] = conn
		p.group, _ = connInfo.Address.Attributes.Value(groupKey{}).(*balance.Group)
	}
	if p.group == nil {
		return base.NewErrPicker(balancer.ErrNoSubConnAvailable)
	}
	return &p
}

type picker struct {
	group *balance.Group
	ready map[string]balancer.SubConn
}

func (p *picker) Pick(balancer.PickInfo) (balancer.PickResult, error) {
	target := p.group.Pick(func(t *balance.Target) bool { return p.ready[t.Address] != nil })
	if target == nil {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable
	}
	return balancer.PickResult{SubConn: p.ready[target.Address], Done: func(info balancer.DoneInfo) { target.Done(outcomeOf(info.Err)) }}, nil
}

// outcomeOf maps a call's error to the health of its instance. Most errors are valid responses from a
// healthy instance.
func outcomeOf(err error) balance.Outcome {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded:
		return balance.Failed
	case codes.Canceled:
		return balance.Unknown
	}
	return balance.Worked
}
