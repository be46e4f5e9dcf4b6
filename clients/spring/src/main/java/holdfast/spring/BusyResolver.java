package holdfast.spring;

import holdfast.lock.LockException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.Ordered;
import org.springframework.web.servlet.HandlerExceptionResolver;
import org.springframework.web.servlet.ModelAndView;

/** Answers a busy lock with 409, after all handlers of the application have declined. It does not reveal the key. */
final class BusyResolver implements HandlerExceptionResolver, Ordered {
    @Override
    public ModelAndView resolveException(
            HttpServletRequest request, HttpServletResponse response, Object handler, Exception error) {
        if (!(NestedExceptionUtils.getMostSpecificCause(error) instanceof LockException.Busy)
                || response.isCommitted()) {
            return null;
        }
        try {
            response.sendError(HttpServletResponse.SC_CONFLICT);
            return new ModelAndView();
        } catch (IOException disconnected) {
            return null;
        }
    }

    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE;
    }
}
