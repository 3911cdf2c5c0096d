package nameservice

import (
	"context"

	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/base/private"
)

// privateRegistrar has the methods of a [Registrar] that only this module calls.
type privateRegistrar struct{ r *Registrar }

//lint:ignore U1000 package private uses it
type registrarAccess = private.Access[*Registrar, privateRegistrar]

func (privateRegistrar) Wrap(r *Registrar) privateRegistrar { return privateRegistrar{r} }

// Faults returns the lasting faults with the name servers.
func (p privateRegistrar) Faults() []fault.Fault { return p.r.faults.Lasting() }

func (p privateRegistrar) UnregisterSlave(ctx context.Context, address string) error {
	return p.r.unregisterSlave(ctx, address)
}
