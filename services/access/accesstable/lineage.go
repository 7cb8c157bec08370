package accesstable

import (
	"maps"
	"slices"
	"strings"
)

// Lineage says which credential created a token or a key. Credentials are named as in auth.Shown.By: token/ID or key/ID.
type Lineage struct {
	// Creator exists: when a credential is deleted, those that it created pass to its own creator.
	Creator string
	// Survived lists the ancestors below Creator that were revoked, oldest first, so that a cascade can still
	// follow. It is a string, which keeps a Lineage comparable.
	Survived string
}

// maxSurvived bounds Lineage.Survived for a token that keeps replacing itself. The first and the latest half stay.
const maxSurvived = 32

func (l *Lineage) survived() []string {
	return strings.FieldsFunc(l.Survived, func(r rune) bool { return r == 0 })
}

// bypass takes a deleted creator out of the lineage.
func (l *Lineage) bypass(creator *Lineage, wasRevoked bool) {
	survived := creator.survived()
	if wasRevoked {
		survived = append(survived, l.Creator)
	}
	survived = append(survived, l.survived()...)

	if n := len(survived); n > maxSurvived {
		survived = slices.Delete(survived, maxSurvived/2, n-maxSurvived/2)
	}
	l.Creator = creator.Creator
	l.Survived = strings.Join(survived, "\x00")
}

func (all credentialSet) descendantsOf(ancestor string) []string {
	children := map[string][]string{}
	for _, source := range slices.Sorted(maps.Keys(all)) {
		creator := all[source].Creator
		if slices.Contains(all[source].survived(), ancestor) {
			creator = ancestor
		}
		children[creator] = append(children[creator], source)
	}

	found := children[ancestor]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i]]...)
	}
	return found
}
