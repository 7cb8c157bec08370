package accesstable

import (
	"nekoq/services/access/policy"
	"nekoq/services/record"
)

// MaxApplierRuleBytes limits the rules that an applier evaluates for one user. It affects their results.
const MaxApplierRuleBytes = 16 << 10

// ApplierRights checks MQTT's messages in an applier. That can meet every user at once, so the time of a check is
// bounded, and it keeps no parsed rules of its own.
type ApplierRights struct {
	Bytes int // of the rules; the time of a check grows with them

	directory        *Directory
	rights           *Rights
	roles, tokenText string // keys of the cache
}

// ForApplier returns nil if the rules of the user and the token exceed MaxApplierRuleBytes.
func (d *Directory) ForApplier(r *Rights) *ApplierRights {
	var tokenRules []string
	if r.Token != nil {
		tokenRules = r.Token.Rules
	}

	size := bytesOf(r.allRoles) + bytesOf(tokenRules)
	for _, name := range r.allRoles {
		if size <= MaxApplierRuleBytes {
			size += ruleBytesOf(d.roles[name])
		}
	}
	if size > MaxApplierRuleBytes {
		return nil
	}

	return &ApplierRights{Bytes: size, directory: d, rights: r, roles: cacheKey("roles", r.allRoles), tokenText: cacheKey("token", tokenRules)}
}

// AllowsMQTT has the result of Rights.AllowsMQTT.
func (a *ApplierRights) AllowsMQTT(q *policy.MQTTQuestion) bool {
	d := a.directory
	shared := Rights{Root: a.rights.Root}
	shared.rules = d.ruleCache.get(a.roles, a.Bytes, func() []policy.Rule { return rulesOf(a.rights.allRoles, d.roles) })
	if a.rights.tokenRules != nil {
		shared.tokenRules = d.ruleCache.get(a.tokenText, a.Bytes, a.rights.Token.parseRules)
	}
	return shared.AllowsMQTT(q)
}

func ruleBytesOf(role Role) int {
	const wordsOfPermission = len("allow read key/")

	size := bytesOf(role.Rules)
	for _, p := range role.Permissions {
		size += wordsOfPermission + len(p.Key) + len(p.End)
	}
	return size
}

func bytesOf(texts []string) (size int) {
	for _, text := range texts {
		size += len(text)
	}
	return size
}

func cacheKey(kind string, texts []string) string {
	key := []byte(kind)
	for _, text := range texts {
		key = record.AppendBytes(key, text)
	}
	return string(key)
}
