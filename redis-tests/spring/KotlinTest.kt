package holdfast.spring

import java.time.Clock
import java.util.Optional
import kotlin.properties.Delegates
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.yield
import org.assertj.core.api.Assertions.assertThat
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.ValueSource
import org.slf4j.LoggerFactory
import org.springframework.beans.factory.annotation.Autowired
import org.springframework.boot.test.system.CapturedOutput
import org.springframework.boot.test.system.OutputCaptureExtension
import org.springframework.context.annotation.Lazy

private fun <T : Any> T.logger() = LoggerFactory.getLogger(javaClass)

private fun KotlinTest.Shop.sellOne() = sell("1")

/** Calls on `this`, in the forms that Kotlin's compiler gives them. */
@ExtendWith(OutputCaptureExtension::class)
internal class KotlinTest : WithServer() {
    open class Shop {
        @DistributedLock(key = ["#id"])
        open fun sell(id: String, count: Int = 1): String = CurrentLock.hold().keys().first()
    }

    open class Lambda : Shop() {
        open fun checkOut(id: String): String = Optional.of(1).map { id.trim(); sell(id, it) }.get()
    }

    open class Coroutine : Shop() {
        open fun checkOut(id: String) = runBlocking { sell(id) }
    }

    open class Suspending : Shop() {
        open suspend fun checkOut(id: String) = yield().let { sell(id) }.also { yield() }
    }

    open class AnonymousObject : Shop() {
        open fun checkOut(id: String) = object { fun buy() = sell(id) }.buy()
    }

    open class Reference : Shop() {
        open fun checkOut(): (String, Int) -> String = this::sell
    }

    open class Extension : Shop() {
        open fun checkOut() = sellOne()
    }

    open class Delegated : Shop() {
        open val first by lazy { sell("1") }
    }

    interface Seller {
        fun sell(id: String, count: Int): String

        fun checkOut() = sell("1", 1)
    }

    open class DefaultMethod : Seller {
        @DistributedLock(key = ["#id"])
        override fun sell(id: String, count: Int) = id
    }

    /** AspectJ's weaver moves the code of a method into one with such a name, which Java's linter does not allow. */
    open class Woven : Shop() {
        companion object {
            @JvmStatic
            fun checkOut_aroundBody0(bean: Woven) = bean.sell("1")
        }
    }

    open class Correct(open val clock: Clock? = Clock.systemUTC()) : Shop() {
        @Lazy @Autowired
        private lateinit var self: Correct
        private val log by lazy { logger() }
        private var count by Delegates.notNull<Int>()

        open fun checkOut(id: String): List<String> {
            apply { count = 1 }.also { log.debug("{} begins in $it", this) }
            val proxy = self
            val sell: (String, Int) -> String = self::sell
            val trim: (String) -> String = this::trim
            return listOf(
                Optional.of(1).map { proxy.sell(id, it) }.get(),
                runBlocking { self.sell(id, count) },
                object { fun buy() = self.sell(id) }.buy(),
                sell(trim(id), 1),
            )
        }

        private fun trim(id: String) = id.trim()
    }

    @ParameterizedTest
    @ValueSource(classes = [Lambda::class, Coroutine::class, Suspending::class, AnonymousObject::class,
        Reference::class, Extension::class, Delegated::class, DefaultMethod::class, Woven::class])
    fun callOnThisFailsTheStart(bean: Class<*>) {
        starter().withBean(bean).run {
            assertThat(it.startupFailure).`as`(bean.name).hasMessageContaining("calls sell on `this`")
        }
    }

    @Test
    fun callsThroughTheOwnProxyTakeTheLock(output: CapturedOutput) {
        starter().withBean(Correct::class.java).run {
            assertThat(it.getBean(Correct::class.java).checkOut(key)).containsExactly(key, key, key, key)
            assertThat(it.getBean(Correct::class.java).clock).isNotNull()
        }
        assertThat(output.all).doesNotContain("Check the lock of")
    }
}
