package holdfast.spring

import java.time.Clock
import java.util.Optional
import kotlinx.coroutines.runBlocking
import org.assertj.core.api.Assertions.assertThat
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import org.springframework.boot.test.system.CapturedOutput
import org.springframework.boot.test.system.OutputCaptureExtension

/** Calls on `this`, in the forms that Kotlin's compiler gives them. */
@ExtendWith(OutputCaptureExtension::class)
internal class KotlinTest : WithServer() {
    open class Shop(val locks: LockTemplate, val absent: Clock?) {
        @DistributedLock(key = ["#id"])
        open fun sell(id: String, count: Int = 1): String = CurrentLock.hold().keys().first()

        open fun checkOut(id: String): List<String> = listOf(
            Optional.of(1).map { id.trim(); sell(id, it) }.get(),
            runBlocking { sell(id) },
            object { fun buy() = sell(id) }.buy(),
        )
    }

    open class WithDefault(open val clock: Clock? = Clock.systemUTC()) {
        @DistributedLock(key = ["'a'"])
        open fun sell() {}
    }

    @Test
    fun lambdaCoroutineAndObjectTakeTheLock(output: CapturedOutput) {
        starter().withBean(Shop::class.java).run {
            assertThat(it.getBean(Shop::class.java).checkOut(key)).containsExactly(key, key, key)
        }
        assertThat(output.all).doesNotContain("Check the lock of")
    }

    @Test
    fun beanKeepsItsDefaultArgumentAndIsNamed(output: CapturedOutput) {
        starter().withBean(WithDefault::class.java).run {
            assertThat(it.getBean(WithDefault::class.java).clock).isNotNull()
        }
        assertThat(output.all).contains("its constructor needs a default argument")
    }
}
