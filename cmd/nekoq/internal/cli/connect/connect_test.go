package connect

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/contextfile"
)

func TestFirstSignalHandsOverAndSecondExits(t *testing.T) {
	signals, result := make(chan os.Signal), make(chan error)
	running := make(chan context.Context)
	go func() {
		result <- runUntilSignalled(t.Context(), signals, slog.New(slog.DiscardHandler), func(ctx context.Context) error {
			running <- ctx
			<-t.Context().Done() // a handover that hangs
			return nil
		})
	}()
	ctx := <-running

	signals <- syscall.SIGHUP
	signals <- syscall.SIGPIPE
	require.NoError(t, ctx.Err())

	signals <- syscall.SIGTERM
	<-ctx.Done()
	signals <- os.Interrupt
	assert.Equal(t, exit.Status(exit.Error), <-result)
}

func TestRenewedCertificateIsUsed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.pem")
	current := currentCertificate(contextfile.Context{Cert: file})

	for serial := range int64(2) {
		public, private, err := ed25519.GenerateKey(nil)
		require.NoError(t, err)
		template := &x509.Certificate{SerialNumber: big.NewInt(serial + 1)}
		cert, err := x509.CreateCertificate(nil, template, template, public, private)
		require.NoError(t, err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		require.NoError(t, err)
		text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
		require.NoError(t, os.WriteFile(file, text, 0o600))

		got, err := current(nil)
		require.NoError(t, err)
		assert.Equal(t, cert, got.Certificate[0])
	}
}
