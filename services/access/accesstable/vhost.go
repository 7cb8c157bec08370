package accesstable

import (
	"strings"

	"nekoq/internal/vhost"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

var openDefaultHost = policy.OpenSpan(vhost.Default)

// impliesOnHost reports whether q is allowed without a rule of its own: the default virtual host is open to
// all but confined users, and RabbitMQ's administrators manage every host.
func (r *Rights) impliesOnHost(q *Question) bool {
	if q.Kind != "vhost" {
		return false
	}
	rule := r.Deciding(q)
	denied := rule != nil && rule.Deny

	switch {
	case q.Action == auth.Read && q.Names == openDefaultHost:
		denied = denied && rule.Kind == "vhost" // a publisher with "deny read *" still connects
		return !denied && !r.Confined && (r.Name != auth.Anonymous || r.AllowsAnything(q.Door, q.From))
	case q.Action == auth.Admin && q.Names == policy.NameSpan(q.Names.From) && !strings.Contains(q.Names.From, "/"):
		tag := *q
		tag.Kind = "management"
		tag.Names = policy.NameSpan("administrator")
		return !denied && r.rulesAllow(&tag)
	}
	return false
}
