package trust

import (
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
	"nekoq/services/record"
	"nekoq/services/seal"
)

// Standing returns this node's certificate and key status. plain is the number of its plaintext connections.
func (k *Keeper) Standing(plain int) *api.Standing {
	snap := k.current.Load()
	out := &api.Standing{Revision: snap.trust.Revision, Plain: plain, Keys: k.keyIDs(), Until: k.Ends()}
	if !snap.issuer.IsZero() {
		out.Signer = snap.issuer.String()
	}
	return out
}

// SealingKey returns the ID of the cluster key used for encryption, or "" if there is none.
func SealingKey(keys *seal.Keyring) string {
	all := keys.Keys()
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1].ID()
}

// Next computes the next step of securing a cluster, or of rotating its CA or cluster key. Each step
// waits until all members have completed the previous one. waitingFor names the pending step and nodes,
// and is empty if there are none. Next has no side effects.
func Next(t table.Trust, members map[string]*api.Standing, now time.Time) (next table.Trust, changed bool, waitingFor string) {
	if len(t.Authorities) == 0 {
		return t, false, ""
	}
	next = t
	next.Authorities = slices.Clone(t.Authorities)
	newest := pinOf(t.Authorities[len(t.Authorities)-1])
	pendingNodes := func(ready func(*api.Standing) bool) string {
		var ids []string
		for id, s := range members {
			if s == nil || s.Revision < t.Revision || !ready(s) {
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		return strings.Join(ids, ", ")
	}
	advanceWhen := func(awaited string, ready func(*api.Standing) bool) (table.Trust, bool, string) {
		if pending := pendingNodes(ready); pending != "" {
			return t, false, awaited + pending
		}
		return next, true, ""
	}

	switch {
	case t.Phase == table.Both:
		next.Phase = table.Dialling
		return advanceWhen("certificates for ", func(s *api.Standing) bool { return s.Signer != "" })
	case t.Phase == table.Dialling:
		next.Phase = table.Secure
		return advanceWhen("TLS connections from ", func(s *api.Standing) bool { return s.Plain == 0 })

	case t.NextKey != "":
		next.Key, next.NextKey = t.NextKey, ""
		return advanceWhen("the new cluster key on ", func(s *api.Standing) bool { return slices.Contains(s.Keys, t.NextKey) })

	case t.Signer != newest:
		next.Signer = newest
		return advanceWhen("the new CA on ", func(*api.Standing) bool { return true })
	case len(t.Authorities) == 1:
		return t, false, ""
	}

	// All nodes trust the newest CA, and it is the signer. The older CAs are retired KeepOld after the
	// last node has a new certificate, which gives clients time to learn of the new CA.
	if waitingFor = pendingNodes(func(s *api.Standing) bool { return s.Signer == newest.String() }); waitingFor != "" {
		return t, false, "certificates from the new CA for " + waitingFor
	}

	kept := next.Authorities[:0]
	retireAt := record.UnixNano(now.Add(t.KeepOld)) // also caps CAs of earlier rotations: a thief has their keys too
	for _, a := range next.Authorities {
		switch {
		case pinOf(a) != newest && (a.Leaves == 0 || a.Leaves > retireAt):
			a.Leaves, changed = retireAt, true
		case a.Leaves != 0 && a.Leaves <= now.UnixNano():
			changed = true
			continue
		}
		kept = append(kept, a)
	}
	next.Authorities = kept
	return next, changed, ""
}

// pinOf returns the pin of a CA's key. It returns zero for an unparsable certificate, which an import
// would have rejected.
func pinOf(a table.Authority) pki.Pin {
	c, err := x509.ParseCertificate(a.Certificate)
	if err != nil {
		return pki.Pin{}
	}
	return pki.PinOf(c)
}

// Shown converts a stored CA to its API form. signer is the pin of the signing CA.
func Shown(a table.Authority, signer pki.Pin) api.Authority {
	out := api.Authority{Pin: pinOf(a).String(), Signs: pinOf(a) == signer, ByHand: a.IsOutside()}
	if c, err := x509.ParseCertificate(a.Certificate); err == nil {
		out.Subject = c.Subject.String()
		out.From, out.Until, out.Certificate = c.NotBefore, c.NotAfter, string(pki.EncodeCertificates(c))
	}
	if a.Leaves != 0 {
		out.Leaves = time.Unix(0, a.Leaves).UTC()
	}
	return out
}

// AwaitsSigning reports whether a rotation is waiting for operators to install manually signed
// certificates. That may take days or never finish, so it does not block other changes.
func AwaitsSigning(t table.Trust) bool {
	last := len(t.Authorities) - 1
	return last > 0 && t.Authorities[last].IsOutside() && pinOf(t.Authorities[last]) == t.Signer && t.Authorities[last-1].Leaves == 0
}
