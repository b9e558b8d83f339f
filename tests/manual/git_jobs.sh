# shellcheck shell=bash
# Stands in for GitHub. gitops.rs writes the jobs of the guide's workflow to ~/apply.sh and ~/drift.sh.

git config --global user.name Ada
git config --global user.email ada@example.com
git config --global init.defaultBranch main

# Continues in a new repository, with the directory `configs` if there is one.
enter_repository() {
  git init --bare ~/origin.git
  git init ~/repository
  [ ! -d configs ] || mv configs ~/repository
  cd ~/repository || exit
  git remote add origin ~/origin.git
}

commit() { git add --all; git commit --message "$@"; git push origin main; }
revert() { git revert --no-edit "${1:-HEAD}"; git push origin main; }

# Runs the job $1 in a fresh checkout, and logs to $log. The caller can set commit, group, namespace and token.
log=~/job.log
job() {
  local clone
  clone=$(mktemp -d -p ~)
  git clone ~/origin.git "$clone" &&
    git -C "$clone" checkout --detach "${commit:-main}" &&
    env -C "$clone" -u QUORATE_NAMESPACE TMPDIR="$HOME" matrix_group="${group:-DEFAULT_GROUP}" \
      matrix_namespace="${namespace:-prod}" secrets_QUORATE_TOKEN="${token:-}" bash -e ~/"$1".sh >"$log" 2>&1
}

logged() { grep -- "$1" "$log" || { cat "$log"; false; }; }

# Require the job $1 to succeed, or to exit with 1, and to log the pattern $2.
succeeds() {
  job "$1" || { cat "$log"; false; }
  logged "$2"
}
fails() {
  local status=0
  job "$1" || status=$?
  [ "$status" = 1 ] || { cat "$log"; false; }
  logged "$2"
}

# Runs a command in the background until its job has a rollout. Sets `waiting` and `rollout`.
submit() {
  : >"$log"
  "$@" &
  waiting=$!
  # shellcheck disable=SC2034 # the caller reads it
  until rollout=$(grep -m 1 -oP 'created rollout \K\d+' "$log"); do kill -0 $waiting; sleep 0.1; done
}
