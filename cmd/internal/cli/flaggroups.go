package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Cobra records each group of flags in an annotation of its members, under names that it does not export.
const (
	exclusiveGroups   = "cobra_annotation_mutually_exclusive"
	jointGroups       = "cobra_annotation_required_if_others_set"
	alternativeGroups = "cobra_annotation_one_required"
)

// explainFlagGroups replaces cobra's messages about combinations of flags. Cobra still decides which combinations are refused.
func explainFlagGroups(c *cobra.Command) {
	earlier := c.PreRunE
	c.PreRunE = func(cmd *cobra.Command, args []string) error {
		if earlier != nil {
			if err := earlier(cmd, args); err != nil {
				return err
			}
		}
		if err := cmd.ValidateRequiredFlags(); err != nil { // first, as in cobra
			return err
		}
		if err := cmd.ValidateFlagGroups(); err != nil {
			return cmp.Or(brokenFlagGroup(cmd.Flags()), err)
		}
		return nil
	}
}

// brokenFlagGroup reports a conflict before a missing flag, because adding that flag would not help.
func brokenFlagGroup(flags *pflag.FlagSet) error {
	for _, g := range flagGroups(flags, exclusiveGroups) {
		if len(g.given) > 1 {
			return fmt.Errorf("%s cannot be combined with %s", g.given[0], strings.Join(g.given[1:], " or "))
		}
	}
	for _, g := range flagGroups(flags, jointGroups) {
		if len(g.given) > 0 && len(g.missing) > 0 {
			return fmt.Errorf("%s also needs %s", g.given[0], strings.Join(g.missing, " and "))
		}
	}
	for _, g := range flagGroups(flags, alternativeGroups) {
		if len(g.given) == 0 {
			return fmt.Errorf("one of these flags is required: %s", strings.Join(g.missing, ", "))
		}
	}
	return nil
}

// flagGroup holds the names of a group's flags, with their dashes.
type flagGroup struct{ given, missing []string }

// flagGroups returns the groups of one kind. A group appears once for each of its members.
func flagGroups(flags *pflag.FlagSet, annotation string) (groups []flagGroup) {
	flags.VisitAll(func(f *pflag.Flag) {
		for _, names := range f.Annotations[annotation] {
			var g flagGroup
			for name := range strings.FieldsSeq(names) {
				if flags.Changed(name) {
					g.given = append(g.given, "--"+name)
				} else {
					g.missing = append(g.missing, "--"+name)
				}
			}
			groups = append(groups, g)
		}
	})
	return groups
}
