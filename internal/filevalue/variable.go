package filevalue

import (
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/services/outgoing"
	"nekoq/warehouse/config/bind"
)

// variable matches what other tools would have replaced.
var variable = lazyregexp.New(strings.Join([]string{
	`\$\{\s*[A-Za-z_][^}]*\}`,       // shells and Compose
	`\$\([A-Za-z_][^)]*\)`,          // Kubernetes, make and Azure Pipelines
	`\{\{[^{}]*[A-Za-z][^{}]*\}\}`,  // GitHub Actions, Helm and Ansible
	`(^|\s)%[A-Za-z_]\w*%$`,         // Windows
	`\{\s*(env|file)\s*[:.][^}]+\}`, // a reference in quotes, or as a part of a text

	// Random passwords and hashes contain dollar signs too, so $NAME counts only between separators.
	`(^|[\s:/=@?&"'_,;])\$[A-Za-z_]\w*($|[\s:/@?&#"',;.-])`,
}, "|"))

// What NekoQ itself replaces.
var (
	templateAction  = lazyregexp.New(`(?s)\{\{.*?\}\}`)
	configReference = lazyregexp.New(`\$\$|\$\{[\w.-]+/[^}]+\}`)
)

// warnOfVariable warns if a literal secret looks like a variable, or contains one. The cluster rejects only a new
// secret that is wholly one, because any other may be a real password. For the same reason the warning does not quote it.
func (r *Reader) warnOfVariable(v bind.Value) {
	text := v.Node.Text
	remedy := "write {env: NAME} or {file: PATH} in place of the whole value"

	switch v.Tag.Get("secret") {
	case InConfig:
		if !outgoing.IsSecretName(v.Key) {
			return
		}
		text = configReference().ReplaceAllString(text, "_")
		remedy = appSecretRemedy
	case ByFlag:
		flag := bind.Lookup(v.Struct, "secret")
		isSecret := flag != nil && strings.EqualFold(flag.Text, "true")

		// Ordinary configuration often has variables that its reader expands. An item without the flag may be
		// a stored secret, though, so a variable that is its whole content counts.
		content := strings.TrimSpace(text)
		isOnlyVariable := flag == nil && variable().FindString(content) == content
		if !isSecret && !isOnlyVariable {
			return
		}
		text = configReference().ReplaceAllString(text, "_")
	}
	if v.Tag.Get("template") != "" {
		text = templateAction().ReplaceAllString(text, "0")
	}

	if variable().MatchString(text) {
		r.warnings.add(v, "looks like a variable, which NekoQ does not expand; "+remedy)
	}
}
