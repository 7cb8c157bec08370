package policy

import (
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"nekoq/internal/ipnet"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// Limits of the rules of one role or token.
const (
	MaxRules = 1000
	MaxRule  = 4096 // bytes
)

// Rule is a parsed permission rule.
type Rule struct {
	Deny    bool
	Actions Actions
	Kind    string // resource kind, such as "key"; "*" matches all
	Names   Span
	Doors   []string       // listeners after "via"; empty matches all
	From    []netip.Prefix // client networks; empty matches all
	Text    string         // source text
	Role    string         // the role that contains the rule, if known

	// NamesDraft is set if the text has the keyword draft, which older releases cannot parse.
	NamesDraft bool
	// NamesQueueAction is the same for the keywords publish and consume.
	NamesQueueAction bool

	filter filter // of the kind mqtt, whose Names hold only its text
}

// Actions is a set of actions.
type Actions uint16

// One bit for each auth.Action.
const (
	canRead Actions = 1 << iota
	canWatch
	canWrite
	canDelete
	canAdmin
	canDraft
	canPublish
	canConsume
	canCancel

	writeActions = canWrite | canDelete | canDraft | canPublish | canConsume | canCancel
	allActions   = canRead | canWatch | writeActions | canAdmin
)

// Cancel is the action of cancelling a queue's delayed message. It has no keyword, because it is part of both
// publish and delete: an allow rule with either grants it, and a deny rule with either forbids it.
const Cancel auth.Action = "cancel"

// draftKind is the only kind of resource that has drafts.
const draftKind = "config"

type actionWord struct {
	word string
	set  Actions
}

// actionWords maps the action keywords of rules to actions. As users expect, read includes watch and
// write includes delete, draft, publish and consume. The keywords watch and delete exist for deny rules.
var actionWords = []actionWord{
	{"read", canRead | canWatch},
	{"watch", canWatch},
	{"write", writeActions},
	{"delete", canDelete | canCancel},
	{"draft", canDraft},
	{"publish", canPublish | canCancel},
	{"consume", canConsume},
	{"admin", canAdmin},
	{"*", allActions},
}

// actionBit returns the bit of an action, or 0 if the action is unknown.
func actionBit(a auth.Action) Actions {
	switch a {
	case auth.Read:
		return canRead
	case auth.Watch:
		return canWatch
	case auth.Write:
		return canWrite
	case auth.Delete:
		return canDelete
	case auth.Admin:
		return canAdmin
	case auth.Draft:
		return canDraft
	case auth.Publish:
		return canPublish
	case auth.Consume:
		return canConsume
	case Cancel:
		return canCancel
	}
	return 0
}

// Doors lists the listener names that may follow "via" in a rule.
var Doors = []string{"http", "native", "etcd", "nats", "dns", "consul", "grpc", "amqp"}

// Parse parses a rule. An error names the given request field and the offending word.
func Parse(field, text string) (Rule, error) {
	r := Rule{Text: strings.Join(strings.Fields(text), " ")}
	if strings.Contains(text, `"`) { // white space may be part of a name
		r.Text = strings.TrimSpace(text)
	}
	words, err := splitWords(text)
	syntaxError := func(at int, want string) error {
		word := "the end of the rule"
		if at < len(words) {
			word = strconv.Quote(words[at])
		}
		return errs.Invalid(field, text, want+", but found "+word+" at word "+strconv.Itoa(at+1)+"; for example: allow read,write key/app/*")
	}
	switch {
	case err != nil:
		return r, errs.Invalid(field, text, err.Error())
	case len(text) > MaxRule:
		return r, errs.Invalid(field, text[:40]+"…", "up to "+strconv.Itoa(MaxRule)+" bytes")
	case len(words) == 0 || (words[0] != "allow" && words[0] != "deny"):
		return r, syntaxError(0, "allow or deny")
	case len(words) < 2:
		return r, syntaxError(1, "actions")
	case len(words) < 3:
		return r, syntaxError(2, "a resource")
	}

	r.Deny = words[0] == "deny"
	for word := range strings.SplitSeq(words[1], ",") {
		i := slices.IndexFunc(actionWords, func(a actionWord) bool { return a.word == word })
		if i < 0 {
			return r, syntaxError(1, "read, watch, write, delete, draft, publish, consume, admin or *, separated by commas")
		}
		r.Actions |= actionWords[i].set
		r.NamesDraft = r.NamesDraft || word == string(auth.Draft)
		r.NamesQueueAction = r.NamesQueueAction || word == string(auth.Publish) || word == string(auth.Consume)
	}
	if kind, _, _ := strings.Cut(words[2], "/"); r.NamesDraft && kind != draftKind && kind != "*" {
		return r, syntaxError(2, "a resource of kind config, because nothing else has drafts")
	}
	if expected := r.parseResource(words[2]); expected != "" {
		return r, syntaxError(2, expected)
	}

	// On a wider resource, "deny publish" would seem to protect the topics too.
	if r.NamesQueueAction && !r.coversOnlyQueues() {
		return r, syntaxError(2, "queue/NAME or vhost/HOST/queue/NAME, because only queues have publish and consume (topics have write and read)")
	}
	// An operation that needs write on a queue can have the effect of either part, and would be a way round the rule.
	if r.NamesQueueAction && r.Deny {
		r.Actions |= canWrite
	}

	// The remaining words are "via" and "from" conditions.
	for at := 3; at < len(words); at += 2 {
		if r.Kind == MQTT && words[at] != "via" && words[at] != "from" {
			return r, syntaxError(at, `via, from, or double quotes around a whole filter with spaces, as in mqtt/"a b/#"`)
		}
		if at+1 == len(words) {
			return r, syntaxError(at+1, "a list after "+words[at])
		}
		list := strings.Split(words[at+1], ",")
		switch words[at] {
		case "via":
			for _, listener := range list {
				if listener == MQTT {
					return r, syntaxError(at+1, MQTTListener+", because MQTT counts as that listener")
				}
				if !slices.Contains(Doors, listener) {
					return r, syntaxError(at+1, "one or more of the listeners "+strings.Join(Doors, ", "))
				}
			}
			r.Doors = append(r.Doors, list...)
		case "from":
			for _, network := range list {
				prefix, err := ipnet.Parse(network)
				if err != nil {
					return r, syntaxError(at+1, "networks such as 10.0.0.0/8, or addresses")
				}
				r.From = append(r.From, prefix)
			}
		default:
			return r, syntaxError(at, "via LISTENERS or from NETWORKS")
		}
	}
	return r, nil
}

// ParseAll parses the rules of one role or token.
func ParseAll(field string, lines []string) ([]Rule, error) {
	if len(lines) > MaxRules {
		return nil, errs.Invalid(field, len(lines), "up to "+strconv.Itoa(MaxRules)+" rules")
	}
	out := make([]Rule, 0, len(lines))
	for i, line := range lines {
		r, err := Parse(field+"["+strconv.Itoa(i)+"]", line)
		if err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	return out, nil
}

// parseResource parses KIND/NAMES into r. NAMES is a name, a prefix followed by *, or a range FROM..TO.
// It returns a description of the expected input on failure, and "" on success.
func (r *Rule) parseResource(word string) string {
	kind, names, hasNames := strings.Cut(word, "/")
	r.Kind = kind
	switch {
	case kind != "*" && !slices.Contains(Kinds(), kind):
		return "a resource of kind " + strings.Join(Kinds(), ", ") + " or *"
	case kind == "*" && hasNames:
		return "* alone, or a kind before the names"
	case kind == MQTT:
		return r.parseMQTT(names, hasNames)
	case !hasNames:
		r.Names = Span{} // all names
		return ""
	}

	if kind == "service" { // service names are case-insensitive
		area, service, inArea := strings.Cut(names, "/")
		if inArea {
			names = area + "/" + strings.ToLower(service)
		}
	}
	from, to, isRange := strings.Cut(names, "..")
	switch {
	case isRange && (to == "" || from >= to):
		return "a range FROM..TO where TO sorts after FROM"
	case isRange:
		r.Names = Span{from, to}
	case strings.HasSuffix(names, "*") && !strings.Contains(names[:len(names)-1], "*"):
		r.Names = PrefixSpan(unescape(kind, names[:len(names)-1]))
		if name, ok := strings.CutSuffix(names, "/*"); ok && r.Deny &&
			!strings.Contains(name, "/") && isSingle(auth.Resource{Service: kind, Kind: name}) {
			r.Names.From = name // deny admin system/backup/* denies system/backup
		}
	case strings.Contains(names, "*"):
		return "names with * only at the end"
	case names == "":
		return "a name after the /, or * for all"
	case kind == "worker" && !strings.Contains(names, "/"): // an area stands for all of its queues
		r.Names = PrefixSpan(names + "/")
	default:
		r.Names = NameSpan(unescape(kind, names))
	}
	return ""
}

var nameEscapes = strings.NewReplacer("%2A", "*", "%2a", "*", "%2E", ".", "%2e", ".", "%25", "%")

// unescape decodes the name or prefix of a topic or queue, which may contain * and "..". In the names of
// other kinds, such as keys, stored rules rely on a literal %.
func unescape(kind, name string) string {
	switch kind {
	case "topic", "queue":
		return nameEscapes.Replace(name)
	case "vhost":
		return unescapeHosted(name)
	}
	return name
}

// splitWords splits a rule at spaces and tabs, except within double quotes, where Go's escapes apply.
func splitWords(text string) (words []string, err error) {
	for rest := strings.TrimSpace(text); rest != ""; rest = strings.TrimSpace(rest) {
		end := strings.IndexAny(rest, " \t")
		if quote := strings.IndexByte(rest, '"'); quote >= 0 && (end < 0 || quote < end) {
			quoted, err := strconv.QuotedPrefix(rest[quote:])
			if err != nil {
				return nil, errors.New("a closing quote")
			}
			unquoted, _ := strconv.Unquote(quoted)
			words = append(words, rest[:quote]+unquoted)
			rest = rest[quote+len(quoted):]
			continue
		}

		if end < 0 {
			end = len(rest)
		}
		words = append(words, rest[:end])
		rest = rest[end:]
	}
	return words, nil
}

// appliesTo reports whether a request's listener and client address meet the rule's conditions. The zero
// Addr is in no network.
func (r *Rule) appliesTo(listener string, from netip.Addr) bool {
	if len(r.Doors) > 0 && !slices.Contains(r.Doors, listener) {
		return false
	}
	return len(r.From) == 0 || (from.IsValid() && slices.ContainsFunc(r.From, func(p netip.Prefix) bool { return p.Contains(from) }))
}

// coversKind reports whether the rule is about a kind. Only a rule that names it allows management, because
// RabbitMQ's tags reach past the deny rules that may stand beside "allow * *".
func (r *Rule) coversKind(kind string) bool {
	return r.Kind == kind || (r.Kind == "*" && (r.Deny || kind != "management"))
}

// coversOnlyQueues reports whether all that the rule names are queues.
func (r *Rule) coversOnlyQueues() bool {
	host, _ := HostOf(r.Kind, r.Names)
	return r.Kind == "queue" || (r.Kind == "vhost" && queuesSpan(host).contains(r.Names))
}

func (r *Rule) isConditional() bool { return len(r.Doors)+len(r.From) > 0 }

// Allow builds an allow rule. words are action keywords, such as "read".
func Allow(words []string, kind string, names Span) Rule {
	r := Rule{Kind: kind, Names: names, Text: "allow " + strings.Join(words, ",") + " " + kind + "/" + names.String()}
	for _, a := range actionWords {
		if slices.Contains(words, a.word) {
			r.Actions |= a.set
		}
	}
	return r
}
