package declaration

import (
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

// maxBindingArguments limits the encoded arguments of a binding, which every node keeps in memory.
const maxBindingArguments = 4 << 10

// CheckExchangeName validates the name of a new exchange.
func CheckExchangeName(name string) error {
	if err := api.CheckResourceName("exchange", name); err != nil {
		return err
	}
	if name == "_INBOX" || name == "_INBOX_" {
		return errs.Invalid("exchange", name, "another name: _INBOX and _INBOX_ are reserved for replies")
	}
	return nil
}

// AlternateOf returns the only argument that has an effect on the four types of exchanges. As in RabbitMQ,
// the default exchange is the same as no alternate.
func AlternateOf(exchange string, arguments content.Table) (string, error) {
	const argument = "alternate-exchange"
	value, present := arguments.Get(argument)
	name, isString := value.AsString()
	switch {
	case present && !isString:
		return "", errs.New(errs.FailedPrecond, "invalid type %q for arg '%s' in %s; use a string", value.Type, argument, topology.DescribeExchange(exchange))
	case !present || name == topology.DefaultExchange:
		return "", nil
	}
	return name, api.CheckResourceName(argument, name)
}

// CheckBindingArguments limits the size of a binding.
func CheckBindingArguments(arguments content.Table) error {
	if len(arguments) > maxBindingArguments {
		return errs.New(errs.FailedPrecond, "the binding's arguments have %d bytes, over the limit of %d; match fewer or shorter headers",
			len(arguments), maxBindingArguments)
	}
	return nil
}
