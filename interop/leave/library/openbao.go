//go:build openbao

package main

import (
	"context"

	"github.com/openbao/openbao/sdk/v2/helper/keysutil"
	"github.com/openbao/openbao/sdk/v2/logical"
)

type storage = logical.InmemStorage

const (
	hashSHA256  = keysutil.HashTypeSHA2256
	marshalASN1 = keysutil.MarshalingTypeASN1
)

func restore(ctx context.Context, s *storage, backup string) error {
	manager, err := keysutil.NewLockManager(false, 0)
	if err == nil {
		err = manager.RestorePolicy(ctx, s, "", backup, false)
	}
	return err
}

func load(ctx context.Context, s *storage, name string) (*keysutil.Policy, error) {
	return keysutil.LoadPolicy(ctx, s, "policy/"+name)
}
