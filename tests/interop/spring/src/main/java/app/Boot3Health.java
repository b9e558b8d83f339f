package app;

import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.stereotype.Component;

/** Makes /actuator/health of Spring Boot 3 return 503 while the limits contradict each other. */
@Component
record Boot3Health(App.Limits limits) implements HealthIndicator {
    @Override
    public Health health() {
        return (limits.areConsistent() ? Health.up() : Health.down()).build();
    }
}
