package accounts

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl"

	"nekoq/services/access/policy"
	"nekoq/services/access/rulewriter"
)

// Limits of a Consul policy. Counting all brackets bounds the depth of the recursive parser.
const (
	maxPolicyBytes    = 512 << 10
	maxPolicyBrackets = 20_000
)

// level is an access level of Consul. Of two rules for the same name or prefix, the higher level applies.
type level int

const (
	levelRead level = iota + 1
	levelList
	levelWrite
	levelDeny
)

var levels = map[string]level{"read": levelRead, "list": levelList, "write": levelWrite, "deny": levelDeny}

func (l level) allows(need level) bool { return l >= need && l != levelDeny }

// pattern is a name, or a prefix of names.
type pattern struct {
	name   string
	prefix bool
}

func (p pattern) span() policy.Span {
	if p.prefix {
		return policy.PrefixSpan(p.name)
	}
	return policy.NameSpan(p.name)
}

// consulRule is one rule of a policy. kind is key, service, node or session.
type consulRule struct {
	kind string
	pattern
	level level
}

// consulRules holds the merged rules of a token for one kind.
type consulRules map[pattern]level

// levelOf returns the level of the rule for exactly name, or else of its longest prefix.
func (r consulRules) levelOf(name string) level {
	l := r[pattern{name, false}]
	for n := len(name); l == 0 && n >= 0; n-- {
		l = r[pattern{name[:n], true}]
	}
	return l
}

// allowed returns the names with at least the given level. The level can change only where a rule's span
// begins or ends, so one name decides for everything up to the next such bound.
func (r consulRules) allowed(need level) rulewriter.Names {
	var bounds []string
	for p := range r {
		bounds = append(bounds, p.span().From, p.span().To)
	}
	slices.Sort(bounds)
	bounds = append(slices.Compact(bounds), "" /* no upper bound */)

	var spans []policy.Span
	for i, from := range bounds[:len(bounds)-1] {
		if r.levelOf(from).allows(need) {
			spans = append(spans, policy.Span{From: from, To: bounds[i+1]})
		}
	}
	return policy.Merge(spans)
}

// folded returns the rules with lower-case names. Of rules that differ only in case, the strictest applies.
func (r consulRules) folded() consulRules {
	out := consulRules{}
	for p, l := range r {
		p.name = strings.ToLower(p.name)
		if old := out[p]; old == 0 || l == levelDeny || old.allows(l) {
			out[p] = l
		}
	}
	return out
}

type hclRule struct {
	Name     string `hcl:",key"`
	Policy   string
	Sentinel struct{ Code string }
}

// hclPolicy has the parts of a policy that affect what NekoQ serves.
type hclPolicy struct {
	Key           []hclRule `hcl:"key,expand"`
	KeyPrefix     []hclRule `hcl:"key_prefix,expand"`
	Service       []hclRule `hcl:"service,expand"`
	ServicePrefix []hclRule `hcl:"service_prefix,expand"`
	Node          []hclRule `hcl:"node,expand"`
	NodePrefix    []hclRule `hcl:"node_prefix,expand"`
	Session       []hclRule `hcl:"session,expand"`
	SessionPrefix []hclRule `hcl:"session_prefix,expand"`

	Namespace       any `hcl:"namespace"`
	NamespacePrefix any `hcl:"namespace_prefix"`
	Partition       any `hcl:"partition"`
	PartitionPrefix any `hcl:"partition_prefix"`
}

// parsePolicy parses HCL or JSON. In the legacy syntax, every rule is for a prefix.
func parsePolicy(text string, legacy bool) (rules []consulRule, err error) {
	p, err := decodePolicy(text)
	if err != nil {
		return nil, err
	}
	if p.Namespace != nil || p.NamespacePrefix != nil || p.Partition != nil || p.PartitionPrefix != nil {
		return nil, errors.New("NekoQ has no namespaces or partitions")
	}

	for _, list := range []struct {
		kind          string
		exact, prefix []hclRule
	}{{"key", p.Key, p.KeyPrefix}, {"service", p.Service, p.ServicePrefix}, {"node", p.Node, p.NodePrefix}, {"session", p.Session, p.SessionPrefix}} {
		if legacy {
			list.exact, list.prefix = nil, list.exact
		}

		for i, r := range slices.Concat(list.exact, list.prefix) {
			l := levels[strings.ToLower(r.Policy)]
			if l == 0 || r.Sentinel.Code != "" {
				return nil, fmt.Errorf("the rule for the %s %.200q is not plain read, list, write or deny", list.kind, r.Name)
			}
			rules = append(rules, consulRule{list.kind, pattern{r.Name, i >= len(list.exact)}, l})
		}
	}
	return rules, nil
}

func decodePolicy(text string) (p hclPolicy, err error) {
	if brackets := strings.Count(text, "{") + strings.Count(text, "["); len(text) > maxPolicyBytes || brackets > maxPolicyBrackets {
		return p, fmt.Errorf("it has %d bytes and %d blocks, and the limits are %d and %d; split it", len(text), brackets, maxPolicyBytes, maxPolicyBrackets)
	}

	defer func() {
		if recover() != nil { // the library panics on some invalid literals
			err = errors.New("it is not valid HCL")
		}
	}()
	if err := hcl.Decode(&p, text); err != nil {
		return p, fmt.Errorf("it is not valid HCL: %.200q", err)
	}
	return p, nil
}
