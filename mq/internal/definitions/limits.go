package definitions

import (
	"cmp"
	"encoding/json"
	"errors"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

// RabbitMQ's names for the limits of a virtual host, and for the parameter that holds them.
const (
	limitsComponent = "vhost-limits"
	limitsParameter = "limits"
	maxConnections  = "max-connections"
	maxQueues       = "max-queues"
)

// Limits are those of a virtual host in RabbitMQ's format. 0 allows none, and any negative value means no limit.
type Limits map[string]int64

// LimitsOf returns the limits that RabbitMQ knows.
func LimitsOf(stored topology.HostLimits) Limits {
	limits := Limits{}
	if stored.MaxConnections != nil {
		limits[maxConnections] = *stored.MaxConnections
	}
	if stored.MaxQueues != nil {
		limits[maxQueues] = *stored.MaxQueues
	}
	return limits
}

// SetOn sets the limits in a request. It leaves the others as they are.
func (l Limits) SetOn(spec *api.VirtualHostSpec) error {
	for name, value := range l {
		value = max(value, api.NoLimit)
		switch name {
		case maxConnections:
			spec.MaxConnections = &value
		case maxQueues:
			spec.MaxQueues = &value
		default:
			return errs.Invalid("name", name, "max-connections or max-queues")
		}
	}
	return nil
}

// SpecOf returns the definition that keeps a virtual host as it is. It omits the limits, which keeps them too.
func SpecOf(host *topology.VirtualHost) api.VirtualHostSpec {
	return api.VirtualHostSpec{Description: host.Description, Tags: host.Tags, DefaultQueueType: host.DefaultQueueType}
}

func (p *Plan) addLimitsParameter(item parameter) error {
	var value object
	if err := json.Unmarshal(item.Value, &value); err != nil {
		return errors.New("value is missing")
	}
	if value == nil { // RabbitMQ keeps the record of a lifted limit
		return nil
	}

	host, err := p.hostOf(item.VHost)
	if err != nil {
		return err
	}
	if err := p.addLimits(host, value); err != nil {
		return err
	}

	// As in RabbitMQ, the parameter replaces all limits.
	set := p.useHost(host)
	set.MaxConnections = cmp.Or(set.MaxConnections, new(int64(api.NoLimit)))
	set.MaxQueues = cmp.Or(set.MaxQueues, new(int64(api.NoLimit)))
	return nil
}

// addLimits sets the limits in a JSON object on a virtual host of the plan.
func (p *Plan) addLimits(host string, text object) error {
	if text == nil {
		return nil
	}

	errMalformed := errors.New("the limits must be an object with the integers max-connections and max-queues")
	var values map[string]*int64
	if err := json.Unmarshal(text, &values); err != nil {
		return errMalformed
	}

	limits := Limits{}
	for name, value := range values {
		if value == nil { // as 0, it would allow nothing
			return errMalformed
		}
		limits[name] = *value
	}

	set := p.useHost(host)
	if err := limits.SetOn(&set.VirtualHostSpec); err != nil {
		return err
	}
	return set.Check()
}

// postponeQueueLimit makes room for the queues of a file that gives their virtual host a lower limit. Such a file
// is an export from after the limit was lowered.
func (p *Plan) postponeQueueLimit(host string, queues int64) {
	set := p.useHost(host)
	if set.MaxQueues == nil || *set.MaxQueues == api.NoLimit || *set.MaxQueues >= queues {
		return
	}

	p.Warnings.Addf("virtual host %.255q has %d queues, which is more than its max-queues of %d", host, queues, *set.MaxQueues)
	p.LateQueueLimits[host] = *set.MaxQueues
	set.MaxQueues = &queues
}
