package server

import (
	"context"
	"time"

	"nekoq/naming"
	"nekoq/naming/push"
)

var pushDoor = door{
	name: "push", key: "naming.push.listen", listen: func(a *App) string { return a.cfg.Push.Listen },
	start: func(_ context.Context, a *App) (opened, error) {
		d, err := push.Start(push.Deps{Service: Find[*naming.Service](a), Auth: a.auth}, a.cfg.Push)
		if err != nil {
			return nil, err
		}
		return d, nil
	},
	patience: func(*App) time.Duration { return time.Second },
}
