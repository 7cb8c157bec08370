package trust

import (
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
)

// maxChainBytes limits the PEM text of an externally issued CA and its chain, which every handshake carries.
const maxChainBytes = 32 << 10

// ImportAuthority parses an externally issued CA and its key. It wraps pki.ImportAuthority with a size
// limit and errors for users.
func ImportAuthority(certificates, key string, now time.Time) (*pki.Authority, error) {
	return readAuthority(certificates, func(text []byte) (*pki.Authority, error) { return pki.ImportAuthority(text, []byte(key), now) })
}

// OutsideAuthority is ImportAuthority for an offline CA, whose key stays outside the cluster.
func OutsideAuthority(certificates string, now time.Time) (*pki.Authority, error) {
	return readAuthority(certificates, func(text []byte) (*pki.Authority, error) { return pki.ReadAuthority(text, now) })
}

func readAuthority(certificates string, read func([]byte) (*pki.Authority, error)) (*pki.Authority, error) {
	if len(certificates) > maxChainBytes {
		return nil, errs.Invalid("certificate", len(certificates), "up to 32 KiB for the CA certificate and its chain")
	}
	a, err := read([]byte(certificates))
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "the external CA cannot be used: %v", err)
	}
	return a, nil
}

// NextAuthority returns the CA to rotate to: the one in the request, or a new self-signed one.
func (k *Keeper) NextAuthority(cluster string, t table.Trust, req *api.SecurityRequest) (a table.Authority, pin pki.Pin, err error) {
	now := k.deps.Clock.Now()
	if !req.HasAuthority() {
		if n := len(t.Authorities); n > 0 && len(t.Authorities[n-1].Chain) > 0 && !req.SelfSigned {
			return a, pin, errs.New(errs.FailedPrecond,
				"this cluster's CA was issued externally, and clients that trust its root would reject a self-signed CA; "+
					"pass the next CA with --ca-cert, or confirm with --self-signed")
		}
		return NewAuthority(cluster, nil, k.deps.Keys, now)
	}

	var external *pki.Authority
	switch {
	case !req.ByHand:
		external, err = ImportAuthority(req.Certificate, req.Key, now)
	case req.Key != "":
		err = errs.New(errs.InvalidArgument, "key: with manual signing, the CA key stays outside the cluster; omit it")
	default:
		external, err = OutsideAuthority(req.Certificate, now)
	}
	if err != nil {
		return a, pin, err
	}

	if slices.ContainsFunc(t.Authorities, func(old table.Authority) bool { return pinOf(old) == external.Pin() }) {
		return a, pin, errs.New(errs.AlreadyExists, "the cluster already has a CA with this key; the next CA needs a new key")
	}
	return NewAuthority(cluster, external, k.deps.Keys, now)
}

// MakeRoom returns the CAs that remain trusted when the request adds one. If there are too many and the
// request sets KeepOld, it drops CAs between the oldest, which clients know, and the newest.
func MakeRoom(t table.Trust, req *api.SecurityRequest) ([]table.Authority, error) {
	maxKept := table.MaxAuthorities - 1
	if req.ByHand {
		maxKept-- // reserve a slot for reverting from an offline CA that proves unusable
	}

	kept := slices.Clone(t.Authorities)
	switch extra := len(kept) - maxKept; {
	case extra <= 0:
		return kept, nil
	case pinOf(kept[len(kept)-1]) != t.Signer:
		return nil, errs.New(errs.Conflict, "another CA rotation is in progress; try again shortly")
	case AwaitsSigning(t): // nodes may hold certificates from any of the CAs
		return nil, errs.New(errs.Conflict,
			"the cluster already trusts %d CAs; install the certificates from the newest, or revert with --self-signed", len(kept))
	case req.KeepOld == 0:
		return nil, errs.New(errs.Conflict,
			"the cluster already trusts %d CAs; wait until old ones are retired, or pass --after, which keeps the oldest and immediately drops the next %d",
			len(kept), extra)
	default:
		return slices.Delete(kept, 1, 1+extra), nil
	}
}
