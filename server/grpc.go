package server

import (
	"context"
	"net"
	"time"

	"nekoq/mq/grpcapi"
	"nekoq/services/grpclistener"
)

var grpcDoor = door{
	name: grpclistener.Name, key: "mq.grpc.listen",
	listen: func(a *App) string {
		if a.deps.InProcess {
			return ""
		}
		return a.cfg.GRPC.Listen
	},
	start: func(_ context.Context, a *App) (opened, error) {
		return grpcapi.Start(grpcapi.Deps{Deps: a.grpcDeps(), Gate: a.newGate(), Operations: a.Operations(), Metrics: a.tele.Registry}, a.cfg.GRPC)
	},
	patience: func(*App) time.Duration { return grpclistener.DrainTimeout },
}

func (a *App) grpcDeps() grpclistener.Deps {
	return grpclistener.Deps{
		Door: a.doors.Door(grpclistener.Name), Identify: a.identify, CertificateUser: a.certificateUser, ByCertificate: a.access.ByCertificate, Logger: a.log,
	}
}

// GRPCAddr is the address of the gRPC listener, or nil if it is disabled.
func (a *App) GRPCAddr() net.Addr {
	if l := Find[*grpcapi.Listener](a); l != nil {
		return l.Addr()
	}
	return nil
}
