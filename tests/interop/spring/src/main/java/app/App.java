package app;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** Reports its current configuration and its health over HTTP. */
@SpringBootApplication
@EnableConfigurationProperties(App.Limits.class)
public class App {
    public static void main(String[] args) {
        SpringApplication.run(App.class, args);
    }

    /** Rebound after each config change. */
    @ConfigurationProperties("limits")
    public static class Limits {
        private volatile int min = 1;
        private volatile int max;

        public int getMin() {
            return min;
        }

        public void setMin(int min) {
            this.min = min;
        }

        public int getMax() {
            return max;
        }

        public void setMax(int max) {
            this.max = max;
        }

        boolean areConsistent() {
            return min <= max;
        }
    }

    /** Recreated after each config change. */
    @RestController
    @RefreshScope
    static class GreetingController {
        private final Limits limits;
        private final String greeting;

        GreetingController(Limits limits, @Value("${greeting:none}") String greeting) {
            this.limits = limits;
            this.greeting = greeting;
        }

        @GetMapping("/greeting")
        String show() {
            return greeting + " " + limits.getMax();
        }
    }
}
