# shellcheck shell=bash
# Runs the job of the 0.8.0 manual, and then replaces it with the current one.

cat >~/released.sh <<'JOB'
set -euo pipefail
git fetch --force --tags origin
base=$(mktemp -d)
if git rev-parse --quiet --verify refs/tags/applied; then
  git merge-base --is-ancestor applied HEAD || { echo 'HEAD lacks the applied commit'; exit 1; }
  git archive applied:configs | tar -x -C "$base"
fi
quorate apply -f configs --base "$base" -n prod --prune --request-approval --wait
git push --force origin HEAD:refs/tags/applied
JOB

export QUORATE_NAMESPACE=prod
files=configs/prod/DEFAULT_GROUP
quorate namespace create prod
enter_repository
mkdir -p $files
for name in edited pruned untouched; do echo 'a: 1' | tee $files/$name.yaml | quorate config publish $name.yaml; done
commit 'Add the configurations'
succeeds released 'no changes'

echo 'a: 2' >$files/edited.yaml
commit 'Edit a file'
succeeds released '+a: 2'
quorate config set edited.yaml a=9 --note INC-7
fails released 'edited.yaml: changed .*INC-7'
quorate config set edited.yaml a=2

# Without the records, each of these changes would be a conflict.
echo 'a: 3' | tee $files/edited.yaml $files/untouched.yaml
rm $files/pruned.yaml
commit 'Use the new job'
succeeds apply '- prod/DEFAULT_GROUP/pruned.yaml'
quorate config get untouched.yaml | grep 'a: 3'
