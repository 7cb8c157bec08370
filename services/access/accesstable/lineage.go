package accesstable

import (
	"maps"
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/state"
)

// Lineage says which credential created a token or a key. Credentials are named as in auth.Shown.By: token/ID or key/ID.
type Lineage struct {
	// Creator exists: when a credential is deleted, those that it created pass to its own creator.
	Creator string
	// Survived lists the ancestors below Creator that were revoked, oldest first, so that a cascade can still
	// follow. It is a string, which keeps a Lineage comparable.
	Survived string
}

// maxSurvived bounds Lineage.Survived for a token that keeps replacing itself. The first and the latest half stay,
// and those in between move to the table Successors.
const maxSurvived = 32

func (l *Lineage) survived() []string {
	return strings.FieldsFunc(l.Survived, func(r rune) bool { return r == 0 })
}

// bypass takes a deleted creator out of the lineage.
func (l *Lineage) bypass(tx *state.Tx, creator *Lineage) {
	survived := creator.survived()
	if IsRevoked(tx, l.Creator) {
		survived = append(survived, l.Creator)
	}
	survived = append(survived, l.survived()...)

	if len(survived) > maxSurvived {
		from, to := maxSurvived/2, len(survived)-maxSurvived/2
		for i := from; i < to; i++ {
			putSuccessor(tx, survived[i], survived[i+1])
		}
		survived = slices.Delete(survived, from, to)
	}
	l.Creator = creator.Creator
	l.Survived = strings.Join(survived, "\x00")
}

func successorKey(ancestor, successor string) []byte { return []byte(ancestor + "\x00" + successor) }

// putSuccessor records that one revoked credential descends from another, which a lineage is about to drop.
func putSuccessor(tx *state.Tx, ancestor, successor string) {
	if tx.AtLeastVersion(clusterversion.RevokedChains) {
		tx.Put(Successors, successorKey(ancestor, successor), []byte{1})
	}
}

// withSuccessors returns the set of a credential and those that Successors links to it, also indirectly.
// Every lineage that has dropped the credential lists one of them.
func withSuccessors(r state.Reader, source string) map[string]bool {
	successorOf := func(key []byte) string {
		_, successor, _ := strings.Cut(string(key), "\x00")
		return successor
	}

	found := map[string]bool{source: true}
	for queue := []string{source}; len(queue) > 0; queue = queue[1:] {
		start, end := successorKey(queue[0], ""), successorKey(queue[0], "\xff")
		for _, successor := range statetable.Keys(r, Successors, start, end, successorOf) {
			if !found[successor] {
				found[successor] = true
				queue = append(queue, successor)
			}
		}
	}
	return found
}

// descendantsOf returns the credentials that one has created, also indirectly.
func (all credentialSet) descendantsOf(r state.Reader, ancestor string) []string {
	chain := withSuccessors(r, ancestor)
	isInChain := func(source string) bool { return chain[source] }

	children := map[string][]string{}
	for _, source := range slices.Sorted(maps.Keys(all)) {
		creator := all[source].Creator
		if slices.ContainsFunc(all[source].survived(), isInChain) {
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
