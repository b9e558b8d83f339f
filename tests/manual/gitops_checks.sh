# shellcheck shell=bash
# Follows the commands of the GitOps guide. job.sh is the script of the guide's workflow.

export QUORATE_NAMESPACE=prod
app=configs/prod/DEFAULT_GROUP/app.yaml
git config --global user.name Ada
git config --global user.email ada@example.com
git config --global init.defaultBranch main
git init --bare origin.git
git init repository
mv configs repository
cd repository || exit
git remote add origin "$HOME/origin.git"

commit() { git add --all; git commit --message "$1"; git push origin main; }
revert() { git revert --no-edit HEAD; git push origin main; }
# Runs the job in a new clone, by default for the latest commit.
job() {
  local clone
  clone=$(mktemp -d -p "$HOME")
  git clone "$HOME/origin.git" "$clone"
  (cd "$clone" && git checkout --detach "${1:-main}" && TMPDIR=$HOME bash "$HOME/job.sh") >"$HOME/job.log" 2>&1
}
tag() { git --git-dir "$HOME/origin.git" rev-parse applied; }
logged() { grep -- "$1" "$HOME/job.log" || { cat "$HOME/job.log"; false; }; }
succeeds() {
  job || { cat "$HOME/job.log"; false; }
  logged "$1"
  [ "$(tag)" = "$(git rev-parse HEAD)" ]
  quorate apply -f configs --prune --dry-run | grep 'no changes'
}
fails() {
  local before
  before=$(tag)
  if job "${2:-main}"; then cat "$HOME/job.log"; false; fi
  logged "$1"
  [ "$(tag)" = "$before" ]
}

# The first run and a rerun. The password is not in the repository, and a new one stays.
quorate config export configs 2>"$HOME/export.log"
[ ! -s "$HOME/export.log" ]
if grep -r example-only configs; then false; fi
echo 'a: 1' >configs/prod/DEFAULT_GROUP/first.yaml
commit 'Add the configurations'
succeeds '+ prod/DEFAULT_GROUP/first.yaml'
succeeds 'no changes'
quorate config replace example-only rotated --yes
echo 'color: red' >>$app
commit 'Edit a file'
succeeds '+color: red'
quorate config get secrets.yaml | grep rotated

# A revert of an applied commit, and a late rerun of that commit's job.
revert
succeeds '-color: red'
fails 'lacks the applied commit' main~1

# A job that the server's change fails, until that change is committed.
quorate config set app.yaml db.pool=64 --note INC-7
echo 'a: 2' >configs/prod/DEFAULT_GROUP/first.yaml
commit 'Edit another file'
fails 'app.yaml: changed .*INC-7'
quorate config get first.yaml | grep 'a: 1'
quorate config export configs app.yaml
commit 'Keep the larger pool'
succeeds '+a: 2'

# An emergency undo stays until its commit is reverted.
echo 'a: 3' >configs/prod/DEFAULT_GROUP/first.yaml
commit 'Make a mistake'
succeeds '+a: 3'
quorate config revert first.yaml
fails 'first.yaml: changed'
revert
succeeds 'no changes'

# A rollout that is rolled back, and the revert of its commit.
mkdir configs/prod/QUORATE
cat >configs/prod/QUORATE/policy.json <<'POLICY'
{"rules": [{"strategy": "held"}],
 "strategies": {"held": {"steps": [{"percent": 100, "bake": "1h", "manual": true}]}}}
POLICY
commit 'Add a policy'
succeeds '+ prod/QUORATE/policy.json'
echo 'color: blue' >>$app
echo 'b: 1' >configs/prod/DEFAULT_GROUP/second.yaml
commit 'Add and edit a file'
fails 'rolled.back' &
waiting=$!
until quorate config get second.yaml 2>/dev/null; do kill -0 $waiting; sleep 0.1; done
until id=$(grep -oP 'created rollout \K\d+' "$HOME/job.log"); do kill -0 $waiting; sleep 0.1; done
quorate rollout abort "$id"
wait $waiting
revert
succeeds 'no changes'
echo 'all jobs behaved'
