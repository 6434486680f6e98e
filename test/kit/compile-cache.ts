import { enableCompileCache } from 'node:module'
import { join } from 'node:path'
import { ROOT } from './project.ts'

/** Mocha setup: shares a compile cache among child processes, whose run time is mostly module loading. */
process.env['NODE_COMPILE_CACHE'] ??= join(ROOT, 'node_modules', '.cache', 'compiled')
enableCompileCache()
