/** Support for the tests of an application. It needs JUnit 5 or later. */
package holdfast.spring.test;
