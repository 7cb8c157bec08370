package management

import (
	"strconv"

	"nekoq/services/access/rabbitmq"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

var userRoutes = []route{
	{pattern: "GET whoami", tag: management, handle: whoAmI},
	{pattern: "GET users", tag: administrator, handle: listAccounts(usersOf)},
	{pattern: "GET users/{user}", tag: administrator, handle: only(listAccounts(usersOf))},
	{pattern: "PUT users/{user}", tag: administrator, handle: putUser},
	{pattern: "DELETE users/{user}", tag: administrator, handle: deleteUser},

	{pattern: "GET permissions", tag: administrator, handle: listAccounts(permissionsOf)},
	{pattern: "GET users/{user}/permissions", tag: administrator, handle: listAccounts(permissionsOf)},
	{pattern: "GET vhosts/{vhost}/permissions", tag: administrator, handle: listAccounts(permissionsOf)},
	{pattern: "GET permissions/{vhost}/{user}", tag: administrator, handle: only(listAccounts(permissionsOf))},
	{pattern: "PUT permissions/{vhost}/{user}", tag: administrator, handle: putPermission},
	{pattern: "DELETE permissions/{vhost}/{user}", tag: administrator, handle: deletePermission},

	{pattern: "GET topic-permissions", tag: administrator, handle: listAccounts(topicPermissionsOf)},
	{pattern: "GET users/{user}/topic-permissions", tag: administrator, handle: listAccounts(topicPermissionsOf)},
	{pattern: "GET vhosts/{vhost}/topic-permissions", tag: administrator, handle: listAccounts(topicPermissionsOf)},
	{pattern: "GET topic-permissions/{vhost}/{user}", tag: administrator, handle: listAccounts(topicPermissionsOf)},
	{pattern: "PUT topic-permissions/{vhost}/{user}", tag: administrator, handle: putTopicPermission},
	{pattern: "DELETE topic-permissions/{vhost}/{user}", tag: administrator, handle: deleteTopicPermissions},
	{pattern: "DELETE topic-permissions/{vhost}/{user}/{name}", tag: administrator, handle: deleteTopicPermissions},
}

func whoAmI(r *request) (any, error) {
	return object{"name": auth.FromContext(r.ctx).Name, "tags": r.Service.Accounts().CallerTags(r.ctx)}, nil
}

func usersOf(selected *rabbitmq.Definitions) []rabbitmq.User { return selected.Users }

func permissionsOf(selected *rabbitmq.Definitions) []rabbitmq.Permission { return selected.Permissions }

func topicPermissionsOf(selected *rabbitmq.Definitions) []rabbitmq.TopicPermission {
	return selected.TopicPermissions
}

// listAccounts returns the handler for a list of the users or permissions that the path selects.
func listAccounts[T any](pick func(*rabbitmq.Definitions) []T) func(*request) (any, error) {
	_, onlyUsers := any(new(T)).(*rabbitmq.User)
	return func(r *request) (any, error) {
		user := r.PathValue("user")
		selected, err := r.Service.Accounts().Select(r.ctx, rabbitmq.Selection{User: user, Host: r.host, OnlyUsers: onlyUsers})
		if err != nil {
			return nil, err
		}
		if user != "" && len(selected.Users) == 0 {
			return nil, errs.New(errs.NotFound, "user %.200q not found", user)
		}

		items := pick(selected)
		if user != "" && r.host != "" && len(items) == 0 {
			return nil, errs.New(errs.NotFound, "user %.200q has no such permission in the virtual host %q", user, r.host)
		}
		return items, nil
	}
}

func putUser(r *request) (any, error) {
	var given rabbitmq.GivenUser
	if err := r.decode(&given); err != nil {
		return nil, err
	}

	given.Name = r.PathValue("user")
	return r.setAccounts(&rabbitmq.Definitions{Users: []rabbitmq.User{given.Resolve()}})
}

func putPermission(r *request) (any, error) {
	var body struct{ Configure, Write, Read *string }
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Configure == nil || body.Write == nil || body.Read == nil {
		return nil, errs.New(errs.InvalidArgument, "a permission needs the patterns configure, write and read")
	}
	return r.setAccounts(&rabbitmq.Definitions{Permissions: []rabbitmq.Permission{
		{User: r.PathValue("user"), VHost: r.host, Configure: *body.Configure, Write: *body.Write, Read: *body.Read},
	}})
}

func putTopicPermission(r *request) (any, error) {
	var body struct{ Exchange, Write, Read *string }
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Exchange == nil || body.Write == nil || body.Read == nil {
		return nil, errs.New(errs.InvalidArgument, "a topic permission needs an exchange, and the patterns write and read")
	}
	return r.setAccounts(&rabbitmq.Definitions{TopicPermissions: []rabbitmq.TopicPermission{
		{User: r.PathValue("user"), VHost: r.host, Exchange: *body.Exchange, Write: *body.Write, Read: *body.Read},
	}})
}

// maxWarningHeaders keeps the response within what clients and proxies accept.
const maxWarningHeaders = 5

// setAccounts also logs the warnings, because the response has no body and few tools show its headers.
func (r *request) setAccounts(defs *rabbitmq.Definitions) (any, error) {
	result, err := r.Service.Accounts().Set(r.ctx, defs)
	if err != nil {
		return nil, err
	}
	for i, warning := range result.Warnings {
		r.Logger.Warn("amqp management: an account differs from RabbitMQ's", "reason", warning)
		if i < maxWarningHeaders {
			r.w.Header().Add("Warning", "299 - "+strconv.QuoteToASCII(warning))
		}
	}
	return putStatus(result.Created > 0), nil
}

func deleteUser(r *request) (any, error) {
	return noContent, r.Service.Accounts().DeleteUser(r.ctx, r.PathValue("user"))
}

func deletePermission(r *request) (any, error) {
	return noContent, r.Service.Accounts().DeletePermission(r.ctx, r.PathValue("user"), r.host)
}

func deleteTopicPermissions(r *request) (any, error) {
	return noContent, r.Service.Accounts().DeleteTopicPermissions(r.ctx, r.PathValue("user"), r.host, r.PathValue("name"))
}
