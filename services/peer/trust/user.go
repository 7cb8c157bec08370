package trust

import (
	"crypto/ecdsa"
	"crypto/x509"
	"time"

	"nekoq/services/errs"
	"nekoq/services/pki"
)

// IssueUser makes a certificate by which a user is known at the doors, for a key that stays with the
// user. created is that of pki.Holder; life is how long it counts, 0 for 90 days.
func (k *Keeper) IssueUser(name string, created uint64, key *ecdsa.PublicKey, life time.Duration) (*x509.Certificate, error) {
	h := k.now.Load()
	if h.signer == nil {
		return nil, errs.New(errs.FailedPrecond, "this cluster has no certificates: it was not made by nekoq cluster init, nor secured by nekoq cluster secure")
	}
	who := pki.Holder{Cluster: h.ClusterID, Role: pki.User, Name: name, Created: created}
	return h.signer.Sign(key, pki.Order{Holder: who, Life: life}, k.deps.Clock.Now())
}
