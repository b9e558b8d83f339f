package app;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.boot.context.config.ConfigDataEnvironmentPostProcessor;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.AbstractEnvironment;
import org.springframework.core.env.MapPropertySource;

/**
 * Loads each [type, content, profiles, names] of the first file as Spring Boot does at startup. Writes
 * the bound values of the names to the second file. A name that ends in "list" is bound to a list.
 */
public class Profiles {
    public static void main(String[] args) throws Exception {
        ObjectMapper json = new ObjectMapper();
        List<Map<String, String>> results = new ArrayList<>();
        for (String[] input : json.readValue(new File(args[0]), String[][].class)) {
            Path file = Files.writeString(Path.of("app." + input[0]), input[1]);
            try {
                results.add(load(file, input[2], input[3].split(" ")));
            } catch (RuntimeException failure) {
                results.add(Map.of("failure", failure.toString()));
            }
        }
        json.writeValue(new File(args[1]), results);
    }

    private static Map<String, String> load(Path file, String profiles, String[] names) {
        AbstractEnvironment environment = new AbstractEnvironment() {};
        Map<String, Object> flags = Map.of("spring.config.location", "file:" + file, "spring.profiles.active", profiles);
        environment.getPropertySources().addFirst(new MapPropertySource("flags", flags));
        ConfigDataEnvironmentPostProcessor.applyTo(environment);
        Binder binder = Binder.get(environment);
        Map<String, String> values = new HashMap<>();
        for (String name : names) {
            var bound = name.endsWith("list")
                    ? binder.bind(name, Bindable.listOf(String.class)).map(items -> String.join(",", items))
                    : binder.bind(name, String.class);
            bound.ifBound(value -> values.put(name, value));
        }
        return values;
    }
}
