package advice

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transit/numbered"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// StopsMariaDB warns about restricting a key that a MariaDB server would need even after it has re-encrypted all of its data.
// The result is empty for any other key, and if the key or its folder cannot be read. Dependants warns about every KMIP object.
func StopsMariaDB(ctx context.Context, c vaultpb.KeysClient, name string, patience time.Duration) []Finding {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	k := reply.GetKey()
	if err != nil || k.GetObject() == nil || k.GetObject().GetReplaces() != "" {
		return nil
	}
	folder, err := numbered.Read(ctx, c, fsm.KeyName(k.GetName()).Folder())
	if err != nil || !folder.NeededToStart(k) {
		return nil
	}
	const format = "%s is version 1 of key %s in its folder: a MariaDB server CANNOT START without it, even after re-encrypting its data"
	return []Finding{{Text: fmt.Sprintf(format, k.GetName(), numbered.SystemKey), Warns: true}}
}
