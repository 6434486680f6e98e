/** Import this in a child process, for example with `--import`, to load `phoenix-mesh` from its bundle. */

import { registerHooks } from 'node:module'
import { bundled } from './bundled.ts'

registerHooks({
  resolve(specifier, context, next) {
    const resolved = next(specifier, context)
    if (!specifier.startsWith('phoenix-mesh') || !resolved.url.endsWith('.ts')) return resolved
    return next(bundled(new URL(resolved.url)).href, context)
  }
})
