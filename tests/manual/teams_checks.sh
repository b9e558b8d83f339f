# shellcheck shell=bash disable=SC2154 # git_jobs.sh sets variables
# Creates the people of "Run several teams", and checks the result of each of its blocks.

# The output of the page's last block is in ~/printed, without the trace.
exec 9>&2
BASH_XTRACEFD=9
trap 'cat ~/printed >&9; stop_node' EXIT
credentials() { grep -E '^\S{30,}$' ~/printed; }

export QUORATE_DATA_DIR=~/quorate-data
declare -A tokens
for name in root ada; do tokens[$name]=$(quorate user add $name --admin --generate); done
for name in bob cai dan eve; do tokens[$name]=$(quorate user add $name --generate); done
enter_repository

as() { QUORATE_TOKEN=${tokens[$1]} quorate "${@:2}"; }
denied() {
  if as "$@" 2>~/denial </dev/null; then false; fi
  grep 'permission' ~/denial
}
# Runs a function of git_jobs.sh with the token, the group and the log of the team $1.
team() { group=$1 token=${tokens[$1.ci.${namespace:-prod}]} log=~/$1.log "${@:2}"; }
# Commits the content $3 to the file $2, as the person $1.
edit() {
  mkdir -p "$(dirname "configs/$2")"
  echo "$3" >"configs/$2"
  commit "Edit $2" --author "$1 <$1@example.com>"
}

after_teams() {
  echo 'a: 1' | as cai config publish dev/pay/secrets.yaml
  denied cai config get dev/shop/secrets.yaml
  mkdir configs
  printf '[unmanaged]\npatterns = ["*/*/secrets.yaml"]\n' >configs/about.toml
}

after_jobs() {
  local printed shop_job shop_rollout rejected
  mapfile -t printed < <(credentials)
  tokens[shop.ci.prod]=${printed[0]} tokens[QUORATE.ci.prod]=${printed[1]} tokens[drift]=${printed[2]}
  tokens[pay.ci.prod]=$(quorate token add pay.ci.prod)
  denied shop.ci.prod config get prod/QUORATE/policy.json

  # Both teams push before either job runs. Each rollout names its own team's commit.
  edit ada prod/shop/orders.yaml 'pool: 0'
  rejected=$(git rev-parse --short HEAD)
  edit cai prod/pay/billing.yaml 'pool: 1'
  commit=$rejected team shop fails apply 'main has another commit'
  team shop submit fails apply rejected
  shop_job=$waiting shop_rollout=$rollout
  team pay submit succeeds apply completed
  as bob rollout show "$shop_rollout" | grep "commit $rejected by ada@example.com"
  denied dan rollout approve "$shop_rollout"
  as bob rollout reject "$shop_rollout"
  wait "$shop_job"
  as dan rollout approve "$rollout"
  wait "$waiting"

  # The rejected commit is still on the branch. It returns with a warning, and blocks only its own team.
  edit cai prod/pay/billing.yaml 'pool: 2'
  team shop submit fails apply "rollout $shop_rollout had the same change to prod/shop/orders.yaml and was rejected"
  shop_job=$waiting shop_rollout=$rollout
  team pay submit succeeds apply completed
  as dan rollout approve "$rollout"
  wait "$waiting"
  [ "$(quorate config get prod/pay/billing.yaml)" = 'pool: 2' ]
  as bob rollout reject "$shop_rollout"
  wait "$shop_job"
  token=${tokens[drift]} fails drift prod/shop/orders.yaml
  edit ada prod/shop/orders.yaml 'pool: 8'
  team shop submit succeeds apply completed
  as bob rollout approve "$rollout"
  wait "$waiting"
  team pay succeeds apply 'no changes'

  # The policy's job only proposes.
  edit ada prod/QUORATE/policy.json '{"rules": [{"group": "*", "approvals": 1, "freeze": true}], "exemptDubbo": true}'
  denied QUORATE.ci.prod config delete prod/QUORATE/policy.json --emergency none
  team QUORATE submit succeeds apply completed
  denied bob rollout approve "$rollout"
  as root rollout approve "$rollout"
  wait "$waiting"
  token=${tokens[drift]} succeeds drift 'no changes'
}

after_service() {
  tokens[orders]=$(credentials)
  [ "$(as orders config get prod/shop/orders.yaml)" = 'pool: 8' ]
  denied orders config get prod/pay/billing.yaml
  edit ada dev/shop/orders.yaml 'pool: 1'
  tokens[shop.ci.dev]=$(quorate token add shop.ci.dev)
  namespace=dev team shop succeeds apply completed
}

after_environment() {
  commit 'Add an environment'
  tokens[shop.ci.staging]=$(quorate token add shop.ci.staging)
  tokens[pay.ci.staging]=$(quorate token add pay.ci.staging)
  namespace=staging team shop succeeds apply '+ staging/shop/orders.yaml'
  [ "$(quorate config get staging/shop/orders.yaml)" = 'pool: 1' ]
  # A team without files in an environment has nothing to do there.
  namespace=staging team pay succeeds apply 'no changes'

  # Before she leaves, Ada creates a token for a job.
  as ada token add shop.ci.staging
}

after_operators() {
  [ "$(as eve config get prod/shop/orders.yaml)" = 'pool: 8' ]
  denied eve config get prod/pay/billing.yaml
}

after_off_boarding() {
  grep 'created the token .* of user "shop.ci.staging"' ~/printed
  if as ada whoami; then false; fi
  quorate access apply -f teams.toml --dry-run | grep 'no changes'
  team shop succeeds apply 'no changes'
}
