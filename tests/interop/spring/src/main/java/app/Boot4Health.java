package app;

import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.stereotype.Component;

/** Makes /actuator/health of Spring Boot 4 return 503 while the limits contradict each other. */
@Component
record Boot4Health(App.Limits limits) implements HealthIndicator {
    @Override
    public Health health() {
        return (limits.areConsistent() ? Health.up() : Health.down()).build();
    }
}
