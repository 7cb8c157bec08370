package table

import "nekoq/services/state"

func registerTransfers(*state.Registry) {}
