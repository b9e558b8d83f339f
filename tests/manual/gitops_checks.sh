# shellcheck shell=bash disable=SC2016,SC2154 # commit text is not expanded, and git_jobs.sh sets variables
# Follows the commands of the GitOps guide.

export QUORATE_NAMESPACE=prod
files=configs/prod/DEFAULT_GROUP
enter_repository

# The first run and a rerun. The password is not in the repository, and a new one stays.
if grep -r example-only configs; then false; fi
echo 'a: 1' >$files/first.yaml
commit 'Add the configurations'
if git ls-files | grep '\.quorate'; then false; fi
succeeds apply '+ prod/DEFAULT_GROUP/first.yaml'
succeeds apply 'no changes'
quorate config replace example-only rotated --yes
echo 'color: red' >>$files/app.yaml
commit 'Edit a file'
fails drift '+color: red'
succeeds apply '+color: red'
succeeds drift 'no changes'
quorate config get secrets.yaml | grep rotated
quorate config history app.yaml | grep "commit $(git rev-parse --short HEAD) by ada@example.com"

# A revert of an applied commit, and a late rerun of that commit's job.
revert
succeeds apply '-color: red'
commit=main~1 fails apply 'main has another commit'
succeeds drift 'no changes'

# An author with shell syntax, control characters and too many characters for a note.
echo 'a: 0' >$files/first.yaml
commit '$(touch ~/expanded)' --author "A <\$(touch ~/expanded)\"'"$'\t\e\xc2\x85'"$(printf '测a%.0s' {1..300})>"
succeeds apply '+a: 0'
[ ! -e ~/expanded ]
quorate config history first.yaml --json | grep -F 'by $(touch ~/expanded)'

# A second environment, which links to the same file as the first and is applied later.
quorate namespace create dev
mkdir -p shared configs/dev/DEFAULT_GROUP
echo 'pool: 1' >shared/db.yaml
ln -s ../../../shared/db.yaml $files/db.yaml
ln -s ../../../shared/db.yaml configs/dev/DEFAULT_GROUP/db.yaml
commit 'Share a file'
succeeds apply '+ prod/DEFAULT_GROUP/db.yaml'
namespace=dev succeeds apply '+ dev/DEFAULT_GROUP/db.yaml'
echo 'pool: 2' >shared/db.yaml
commit 'Edit the shared file'
succeeds apply '+pool: 2'
quorate config get db.yaml -n dev | grep 'pool: 1'
namespace=dev succeeds apply '+pool: 2'
quorate config history db.yaml | grep "commit $(git rev-parse --short HEAD)"

# A job that the server's change fails, until that change is committed.
quorate config set app.yaml db.pool=64 --note INC-7
fails drift app.yaml
echo 'a: 2' >$files/first.yaml
commit 'Edit another file'
fails apply 'app.yaml: changed .*INC-7'
quorate config get first.yaml | grep 'a: 0'
quorate config export configs app.yaml
commit 'Keep the larger pool'
succeeds apply '+a: 2'

# An emergency undo stays until its commit is reverted.
echo 'a: 3' >$files/first.yaml
commit 'Make a mistake'
succeeds apply '+a: 3'
eval "$(grep -m 1 -oP 'quorate config revert [^`]*' "$log")"
fails apply 'first.yaml: changed'
logged 'git revert'
revert
succeeds apply 'no changes'

# A rollout that is rolled back, and the revert of its commit.
mkdir configs/prod/QUORATE
cat >configs/prod/QUORATE/policy.json <<'POLICY'
{"rules": [{"strategy": "held"}],
 "strategies": {"held": {"steps": [{"percent": 100, "bake": "1h", "manual": true}]}}}
POLICY
commit 'Add a policy'
group=QUORATE succeeds apply '+ prod/QUORATE/policy.json'
echo 'color: blue' >>$files/app.yaml
echo 'b: 1' >$files/second.yaml
commit 'Add and edit a file'
submit fails apply 'rolled.back'
until quorate config get second.yaml 2>/dev/null; do kill -0 "$waiting"; sleep 0.1; done
quorate rollout abort "$rollout"
wait "$waiting"
revert
succeeds apply 'no changes'
succeeds drift 'no changes'
