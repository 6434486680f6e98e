import { enableCompileCache } from 'node:module'
import { join } from 'node:path'
import { ROOT } from './project.ts'

/**
 * Loaded by mocha before the tests: what one process has compiled, all that the tests start find compiled. Most of what a host's
 * process does in a test is to load its modules.
 */
process.env['NODE_COMPILE_CACHE'] ??= join(ROOT, 'node_modules', '.cache', 'compiled')
enableCompileCache()
