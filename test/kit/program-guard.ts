/**
 * Mocha setup: hides undeclared programs from each test and hook, and from their child processes. A missing `needs()`
 * then fails on every machine, and not only on those that lack the program.
 */

import Mocha from 'mocha'
import { programsOf } from './programs.ts'
import { RestrictedPath } from './search-path.ts'

const restricted = new RestrictedPath()
process.env['PATH'] = restricted.path

// Root hooks would not do, because they do not run before the `before` hook of a suite.
const { run } = Mocha.Runnable.prototype
Mocha.Runnable.prototype.run = function (done) {
  restricted.expose(new Set(programsOf(this)))
  run.call(this, done)
}
