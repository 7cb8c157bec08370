package access

import (
	"nekoq/services/access/accesstable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Reseal gives the keys of sessions, service accounts and access tokens that an older cluster key has sealed,
// sealed anew.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	ring, err := s.sealer()
	if err != nil {
		return err
	}

	row, err := s.resealSessionKey(ring, v.Frozen(accesstable.IndexName).(*accesstable.Directory))
	if err != nil || row != nil && !yield(accesstable.Meta, accesstable.MetaKey, row) {
		return err
	}

	goOn, err := resealRows(v, ring, accesstable.AccountKeys, yield, func(k *accesstable.AccountKey) (string, *[]byte) {
		return keyPurpose(k.ID), &k.Sealed
	})
	if err != nil || !goOn {
		return err
	}
	_, err = resealRows(v, ring, accesstable.SigningKeys, yield, func(k *accesstable.SigningKey) (string, *[]byte) {
		return signingPurpose(k.ID), &k.Sealed
	})
	return err
}

// resealRows goes over one table, and tells whether yield wants more.
func resealRows[V any, P record.Pointer[V]](
	v *state.View, ring Sealer, t state.TableID, yield func(state.TableID, []byte, []byte) bool, secretOf func(P) (purpose string, sealed *[]byte),
) (goOn bool, err error) {
	renew := func(stored []byte) ([]byte, error) {
		row, err := record.Decode[V, P](stored)
		purpose, sealed := secretOf(&row)
		if err != nil || ring.IsNewest(*sealed) {
			return nil, err
		}

		plain, err := ring.Open(purpose, *sealed)
		if err != nil {
			return nil, noKey(err)
		}
		*sealed, err = ring.Seal(purpose, plain)
		return record.Encode(P(&row)), err
	}

	goOn = true
	v.Scan(t, nil, nil, func(key, stored []byte) bool {
		var renewed []byte
		if renewed, err = renew(stored); err == nil && renewed != nil {
			goOn = yield(t, key, renewed)
		}
		return goOn && err == nil
	})
	return goOn, err
}
