# Optional shortcuts. Everything also works without `just`.

# Apply cargo's automatic fixes.
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

# The checks that every change must pass.
ci:
    .ci/run

# The required checks plus the slow ones.
ci-full:
    .ci/full

# Run the benchmarks against their baselines.
bench *ARGS:
    cargo bench -p quorate-server --bench bench -- {{ARGS}}

# Test the image and the Compose file with a real container engine.
deploy:
    deploy/check.sh
