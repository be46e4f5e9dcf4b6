package holdfast.spring;

import org.springframework.util.ClassUtils;

/** Which optional libraries the application has. Code that uses one is in a class of its own, which loads late. */
final class Present {
    static final boolean JDBC = has("org.springframework.jdbc.datasource.ConnectionHolder");
    static final boolean JPA =
            has("jakarta.persistence.EntityManager") && has("org.springframework.orm.jpa.JpaDialect");
    static final boolean HIBERNATE = JPA && has("org.hibernate.Session");
    static final boolean MYBATIS = has("org.mybatis.spring.SqlSessionHolder");

    private Present() {}

    static boolean has(String type) {
        return ClassUtils.isPresent(type, Present.class.getClassLoader());
    }
}
