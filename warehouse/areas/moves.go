package areas

import (
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/areas/internal/table"
)

// CheckUpdatesWith makes c check every update of an area, because a move changes what the area inherits.
// It must be called before any listener opens.
func (s *Service) CheckUpdatesWith(c replica.Checker) { s.updateChecker = c }

// ParentSetBy returns the area that a command creates or moves, and its parent. ok is false for other commands.
func ParentSetBy(step state.Step) (area, parent string, ok bool) {
	switch step.Kind {
	case table.KindCreate:
		create, err := record.Decode[table.Create](step.Payload)
		return create.Name, create.Parent, err == nil
	case table.KindUpdate:
		if update, err := record.Decode[table.Update](step.Payload); err == nil && update.Parent != nil {
			return update.Name, *update.Parent, true
		}
	}
	return "", "", false
}
