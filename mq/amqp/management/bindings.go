package management

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/amqp"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

var bindingRoutes = []route{
	{pattern: "GET bindings", tag: management, handle: listBindings},
	{pattern: "GET bindings/{vhost}", tag: management, handle: listBindings},
	{pattern: "GET queues/{vhost}/{queue}/bindings", tag: management, handle: listBindings},
	{pattern: "GET exchanges/{vhost}/{exchange}/bindings/source", tag: management, handle: listBindings},
	{pattern: "GET exchanges/{vhost}/{to}/bindings/destination", tag: management, handle: listBindings},
	{pattern: "GET bindings/{vhost}/e/{exchange}/q/{queue}", tag: management, handle: listBindings},
	{pattern: "GET bindings/{vhost}/e/{exchange}/e/{to}", tag: management, handle: listBindings},
	{pattern: "POST bindings/{vhost}/e/{exchange}/q/{queue}", tag: management, handle: postBinding},
	{pattern: "POST bindings/{vhost}/e/{exchange}/e/{to}", tag: management, handle: postBinding},
	{pattern: "GET bindings/{vhost}/e/{exchange}/q/{queue}/{key}", tag: management, handle: getBinding},
	{pattern: "GET bindings/{vhost}/e/{exchange}/e/{to}/{key}", tag: management, handle: getBinding},
	{pattern: "DELETE bindings/{vhost}/e/{exchange}/q/{queue}/{key}", tag: management, handle: deleteBinding},
	{pattern: "DELETE bindings/{vhost}/e/{exchange}/e/{to}/{key}", tag: management, handle: deleteBinding},
}

// bindingFilter holds the stored names of the ends that a path names. A nil end matches all bindings.
type bindingFilter struct {
	source     *string
	toQueue    *string
	toExchange *string
	routingKey *string // only with both ends
}

func newBindingFilter(r *request) (f bindingFilter) {
	if strings.Contains(r.route.pattern, "{exchange}") { // the name of the default exchange is empty
		f.source = new(r.exchange("exchange"))
	}
	if r.PathValue("queue") != "" {
		f.toQueue = new(r.queue())
	}
	if r.PathValue("to") != "" {
		f.toExchange = new(r.exchange("to"))
	}
	return f
}

func (f bindingFilter) matches(b *topology.Binding) bool {
	if f.source != nil && b.Topic != *f.source {
		return false
	}
	if f.toQueue != nil && b.Queue != *f.toQueue {
		return false
	}
	if f.toExchange != nil {
		return b.Queue == "" && b.ToTopic == *f.toExchange
	}
	return true
}

// bindings returns those of the path's virtual host, or of all that the caller sees, that match the filter.
func (r *request) bindings(f bindingFilter) (all []*topology.Binding) {
	for _, host := range r.hosts() {
		for _, b := range slices.Concat(f.implicit(r.topo, host), f.declared(r.topo, host)) {
			if f.matches(b) {
				all = append(all, b)
			}
		}
	}
	return all
}

// implicit returns the bindings of the default exchange that may match. As in RabbitMQ, it has one for each queue.
func (f bindingFilter) implicit(topo *topology.Topology, host string) (all []*topology.Binding) {
	defaultExchange := vhost.Prefix(host)
	add := func(queue string) {
		all = append(all, &topology.Binding{Topic: defaultExchange, Queue: queue, Pattern: vhost.Local(queue)})
	}

	hasOtherSource := f.source != nil && *f.source != defaultExchange
	switch {
	case hasOtherSource, f.toExchange != nil:
	case f.toQueue != nil:
		if _, exists := topo.GetQueue(*f.toQueue); exists {
			add(*f.toQueue)
		}
	default:
		for queue := range topo.QueuesIn(host) {
			add(queue)
		}
	}
	return all
}

// declared returns the stored bindings that may match, from the index that has the fewest others.
func (f bindingFilter) declared(topo *topology.Topology, host string) (all []*topology.Binding) {
	addFrom := func(topic string) {
		for _, b := range topo.Bindings(topic) {
			all = append(all, &b)
		}
	}

	switch {
	case f.source != nil && topology.IsDefaultExchange(*f.source):
	case f.source != nil && f.toQueue != nil:
		return slices.Collect(topo.BindingsBetween(&topology.Binding{Topic: *f.source, Queue: *f.toQueue}, f.routingKey))
	case f.source != nil && f.toExchange != nil:
		return slices.Collect(topo.BindingsBetween(&topology.Binding{Topic: *f.source, ToTopic: *f.toExchange}, f.routingKey))
	case f.source != nil:
		addFrom(*f.source)
	case f.toQueue != nil:
		return slices.Collect(topo.BindingsOfQueue(*f.toQueue))
	case f.toExchange != nil:
		return slices.Collect(topo.BindingsToTopic(*f.toExchange))
	default:
		for topic := range topo.TopicsIn(host) {
			addFrom(topic)
		}
	}
	return all
}

func listBindings(r *request) (any, error) {
	var list []entry
	for _, b := range r.bindings(newBindingFilter(r)) {
		list = append(list, entry{load: func() (object, error) { return describeBinding(b), nil }})
	}
	return list, nil
}

func describeBinding(b *topology.Binding) object {
	kind := "queue"
	if b.Queue == "" {
		kind = "exchange"
	}

	arguments := argumentsOf(b)
	return object{
		"vhost":            vhost.Of(b.Topic),
		"source":           vhost.Local(b.Topic),
		"destination":      vhost.Local(cmp.Or(b.Queue, b.ToTopic)),
		"destination_type": kind,
		"routing_key":      b.Pattern,
		"arguments":        tableJSON(arguments),
		"properties_key":   propertiesKey(b.Pattern, digest(arguments)),
	}
}

// argumentsOf returns the arguments of a binding, or the header conditions that another protocol has given it.
func argumentsOf(b *topology.Binding) (t content.Table) {
	if b.AMQP != nil {
		return b.AMQP.Arguments
	}
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		t = t.Append(name, content.String(b.Headers[name]))
	}
	return t
}

// digest identifies sorted arguments. Tools store it as part of a properties key, so it must not change.
func digest(arguments content.Table) string {
	if len(arguments) == 0 {
		return ""
	}
	sum := sha256.Sum256(tableJSON(arguments))
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

// propertiesKey tells the bindings between two objects apart. Without arguments it equals RabbitMQ's.
func propertiesKey(routingKey, digest string) string {
	key := strings.ReplaceAll(url.QueryEscape(routingKey), "~", "%7E")
	if key == "" || digest != "" {
		key += "~" + digest
	}
	return key
}

// findBinding returns the binding that the path names by its ends and its properties key.
func (r *request) findBinding() (*topology.Binding, error) {
	escaped, sum, _ := strings.Cut(r.PathValue("key"), "~")
	if routingKey, err := url.QueryUnescape(escaped); err == nil {
		filter := newBindingFilter(r)
		filter.routingKey = &routingKey
		for _, b := range r.bindings(filter) {
			if b.Pattern == routingKey && digest(argumentsOf(b)) == sum {
				return b, nil
			}
		}
	}
	return nil, errs.New(errs.NotFound, "no binding between these objects has the properties_key %q", r.PathValue("key"))
}

func getBinding(r *request) (any, error) {
	b, err := r.findBinding()
	if err != nil {
		return nil, err
	}
	return describeBinding(b), nil
}

func postBinding(r *request) (any, error) {
	var body struct {
		RoutingKey string `json:"routing_key"`
		Arguments  json.RawMessage
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}

	d := &api.Definition{
		Kind:        api.BindingDefinition,
		Name:        r.exchange("exchange"),
		Destination: r.queue(),
		Key:         body.RoutingKey,
		Arguments:   body.Arguments,
	}
	if r.PathValue("to") != "" {
		d.Destination = r.exchange("to")
		d.ToExchange = true
	}
	if _, err := r.Service.Declare(r.ctx, d); err != nil {
		return nil, err
	}

	r.w.Header().Set("Location", bindingLocation(r.topo, d))
	return created, nil
}

// bindingLocation returns the URL of a declared binding, relative to that of its POST.
func bindingLocation(topo *topology.Topology, d *api.Definition) string {
	parsed, _ := declaration.ParseDefinition(topo, d) // Declare has validated it
	change := parsed.Payload.(*amqptable.ChangeBinding)

	destination := vhost.Local(d.Destination)
	key := propertiesKey(d.Key, digest(change.Arguments))
	return "./" + url.PathEscape(destination) + "/" + url.PathEscape(key)
}

func deleteBinding(r *request) (any, error) {
	b, err := r.findBinding()
	if err != nil {
		return nil, err
	}
	if b.AMQP == nil && len(b.Headers) > 0 {
		return nil, errs.New(errs.FailedPrecond, "the binding has header conditions of another protocol; remove it over REST or with nekoq mq")
	}

	return noContent, r.withChannel(func(ch amqp.LocalChannel) error {
		return ch.Unbind(vhost.Local(b.Topic), vhost.Local(b.Queue), vhost.Local(b.ToTopic), b.Pattern, argumentsOf(b))
	})
}
