package holdfast.spring;

import javax.sql.DataSource;
import org.apache.ibatis.annotations.Select;
import org.apache.ibatis.annotations.Update;
import org.apache.ibatis.session.SqlSessionFactory;
import org.mybatis.spring.SqlSessionFactoryBean;
import org.mybatis.spring.SqlSessionTemplate;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.data.jpa.autoconfigure.DataJpaRepositoriesAutoConfiguration;
import org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;

/** With MyBatis, which caches the result of each query until the end of the transaction. */
class MyBatisPatternsTest extends PatternsContract {
    interface Rows {
        @Select("SELECT amount FROM tally WHERE id = #{row}")
        int read(int row);

        @Update("UPDATE tally SET amount = #{amount} WHERE id = #{row}")
        void write(int row, int amount);
    }

    @EnableAutoConfiguration(
            exclude = {HibernateJpaAutoConfiguration.class, DataJpaRepositoriesAutoConfiguration.class})
    static class Application {
        @Bean
        PlatformTransactionManager transactionManager(DataSource source) {
            return new JdbcTransactionManager(source);
        }

        @Bean
        Rows rows(DataSource source) throws Exception {
            SqlSessionFactoryBean builder = new SqlSessionFactoryBean();
            builder.setDataSource(source);
            SqlSessionFactory sessions = builder.getObject();
            sessions.getConfiguration().addMapper(Rows.class);
            return new SqlSessionTemplate(sessions).getMapper(Rows.class);
        }
    }

    @Override
    Class<?> configuration() {
        return Application.class;
    }

    @Override
    int read(int row) {
        return context.getBean(Rows.class).read(row);
    }

    @Override
    void write(int row, int amount) {
        context.getBean(Rows.class).write(row, amount);
    }
}
