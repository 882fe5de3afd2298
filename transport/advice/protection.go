package advice

import (
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// CheckProtection notices a node of an earlier release, which stores a class without the settings that it does not know.
func CheckProtection(asked, stored *vaultpb.Class) error {
	for _, setting := range []struct {
		name, release, level string
		of                   func(*vaultpb.Class) *durationpb.Duration
	}{
		{"protect_in_use", "0.5", "4", (*vaultpb.Class).GetProtectInUse},
		{"data_lifetime", "0.6", "5", (*vaultpb.Class).GetDataLifetime},
		{"publish_before", "0.6", "5", (*vaultpb.Class).GetPublishBefore},
		{"auto_destroy", "0.6", "5", (*vaultpb.Class).GetAutoDestroy},
	} {
		if setting.of(asked).AsDuration() != 0 && setting.of(stored).AsDuration() == 0 {
			return kind.New(kind.Unsupported, "class "+asked.GetName()+" was stored without "+setting.name+", which needs release "+
				setting.release+" on every node, and feature level "+setting.level, map[string]string{kind.MetaTry: "conclave level show"})
		}
	}
	return nil
}
