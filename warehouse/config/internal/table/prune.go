package table

import (
	"encoding/binary"

	"nekoq/internal/statetable"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// Prune is the payload of KindPrune: the releases that the leader found to be past their retention. Each
// entry names exactly what to delete, so that nothing written after the leader's scan is lost.
type Prune struct {
	Items []PruneItem
}

// PruneItem deletes an item's releases up to and including the number Through, except the current
// release. RemoveRow also removes the item's row, if the item is deleted and still at Revision.
type PruneItem struct {
	api.Address
	Through   uint64
	RemoveRow bool
	Revision  uint64
}

func applyPrune(tx *state.Tx, p Prune) ([]byte, error) {
	rows := make([]Row, len(p.Items))
	for i, item := range p.Items {
		row, _, err := GetRow(tx, item.Address)
		if err != nil {
			return nil, err
		}
		rows[i] = row
	}

	for i, item := range p.Items {
		if row := &rows[i]; row.ID != 0 {
			pruneItem(tx, item, row)
		}
	}
	return nil, nil
}

func pruneItem(tx *state.Tx, item PruneItem, row *Row) {
	numberOf := func(k []byte) uint64 { return binary.BigEndian.Uint64(k[8:]) }
	for _, n := range statetable.Keys(tx, History, idKey(row.ID), historyKey(row.ID, item.Through+1), numberOf) {
		if row.Release == nil || row.Release.Number != n {
			tx.Delete(History, historyKey(row.ID, n))
			tx.Delete(Contents, ReleaseKey(row.ID, n))
		}
	}
	if item.RemoveRow && row.Deleted && row.Revision == item.Revision {
		tx.Delete(Items, ItemKey(item.Address))
	}
}
