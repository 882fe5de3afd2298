# The release that scripts/api.sh compares with.
released=1f413370ace671aa45f112406399bd0fd68debbe

# A comparison that was skipped looks like one that passed, so a missing commit is a failure.
require_released() {
  git cat-file -e "$released^{commit}" 2>/dev/null && return
  echo "this check needs release ${released:0:8} from the git history; use a full clone, or run git fetch --unshallow" >&2
  return 1
}
