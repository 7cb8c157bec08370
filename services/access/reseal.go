package access

import (
	"nekoq/services/access/accesstable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Reseal re-encrypts the session key, service account keys and signing keys that were encrypted with an
// older cluster key. It passes each new row to yield, and stops if yield returns false.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, newRow []byte) bool) error {
	keyring, err := s.clusterKeys.require()
	if err != nil {
		return err
	}

	row, err := s.sessionKey.reseal(keyring, v.Frozen(accesstable.IndexName).(*accesstable.Directory))
	if err != nil || (row != nil && !yield(accesstable.Meta, accesstable.MetaKey, row)) {
		return err
	}

	more, err := resealRows(v, keyring, accesstable.AccountKeys, yield, func(k *accesstable.AccountKey) (string, *[]byte) {
		return keyPurpose(k.ID), &k.Sealed
	})
	if err != nil || !more {
		return err
	}
	_, err = resealRows(v, keyring, accesstable.SigningKeys, yield, func(k *accesstable.SigningKey) (string, *[]byte) {
		return signingPurpose(k.ID), &k.Sealed
	})
	return err
}

// resealRows is Reseal for one table. more is false if yield returned false.
func resealRows[V any, P record.Pointer[V]](
	v *state.View,
	keyring Sealer,
	t state.TableID,
	yield func(state.TableID, []byte, []byte) bool,
	secretOf func(P) (purpose string, encrypted *[]byte),
) (more bool, err error) {
	reencrypt := func(stored []byte) ([]byte, error) {
		row, err := record.Decode[V, P](stored)
		purpose, encrypted := secretOf(&row)
		if err != nil || keyring.IsNewest(*encrypted) {
			return nil, err
		}

		plain, err := keyring.Open(purpose, *encrypted)
		if err != nil {
			return nil, errNoClusterKey(err)
		}
		*encrypted, err = keyring.Seal(purpose, plain)
		return record.Encode(P(&row)), err
	}

	more = true
	v.Scan(t, nil, nil, func(key, stored []byte) bool {
		var newRow []byte
		if newRow, err = reencrypt(stored); err == nil && newRow != nil {
			more = yield(t, key, newRow)
		}
		return more && err == nil
	})
	return more, err
}
