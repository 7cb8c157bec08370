package cluster

import (
	"fmt"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

// This file has the reasons that a waiting pod logs. Each says what an operator can do.

// The sections of the manual to which they point.
const (
	credentialSteps = "docs/run/kubernetes.md#replace-the-root-token"
	quorumSteps     = "docs/reference/kubernetes.md#lost-quorum"
	restoreSteps    = "docs/run/kubernetes.md#restore-a-backup"
	standbySteps    = "docs/reference/kubernetes.md#standby"
)

// causePrefix separates a reason from the error behind it.
const causePrefix = ". The error was: "

func withoutCause(text string) string {
	reason, _, _ := strings.Cut(text, causePrefix)
	return reason
}

// explainNoStatus explains why the cluster that the Secret records did not return its status. A pod cannot
// tell nodes that are down from nodes whose volumes are gone.
func (p *pod) explainNoStatus(err error) error {
	if isRejection(err) {
		return p.explainRejection(err)
	}
	return fmt.Errorf("the Secret %s records a cluster, but none of its nodes responds. "+
		"If all volumes were deleted, the Secret is left over from them: %s. "+
		"If the volumes of half or more of the voters are lost, see %s. Otherwise start the other pods"+causePrefix+"%w",
		p.secret, p.resetSteps(), quorumSteps, err)
}

// resetSteps says how to make the Secret forget its cluster.
func (p *pod) resetSteps() string {
	return "run `kubectl delete secret " + p.secret + "`, and upgrade the release"
}

// explainRejection names the stored token if the cluster has rejected it, and returns other errors as they are.
func (p *pod) explainRejection(err error) error {
	if !isRejection(err) {
		return err
	}
	return fmt.Errorf("the cluster rejects the key %s of the Secret %s; replace it as in %s"+causePrefix+"%w",
		rootTokenKey, p.secret, credentialSteps, err)
}

func isRejection(err error) bool {
	return errs.Has(err, errs.Unauthenticated) || errs.Has(err, errs.Forbidden)
}

func explainLostQuorum(q api.Quorum) error {
	return fmt.Errorf("the cluster has no quorum: %d of %d voters are alive, and %d are needed. "+
		"Start the pods that still have their volumes. If those are too few, recover the cluster as in %s",
		q.Alive, q.Voters, q.Needed, quorumSteps)
}
