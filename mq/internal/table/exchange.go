package table

import "nekoq/services/state"

func registerExchanges(*state.Registry) {}
