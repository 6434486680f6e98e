/**
 * Mocha setup: nodes in the test process publish no load. They share one event loop with the test, so on a busy machine
 * whichever node samples it first looks saturated, and routers avoid that node. Nodes from `hostProcess()` still report.
 */

import { LoadReporter } from '../../src/routing/load-reporter.ts'

LoadReporter.prototype.start = () => {}
