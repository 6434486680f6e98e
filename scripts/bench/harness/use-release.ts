/** Preloaded into the processes of a `released` job. It resolves the working tree's modules to those in `?root=`. */
import { registerHooks } from 'node:module'
import { pathToFileURL } from 'node:url'

const current = new URL('../../../', import.meta.url).href
const released = `${pathToFileURL(new URL(import.meta.url).searchParams.get('root')!)}/`

registerHooks({
  resolve(specifier, context, next) {
    const resolved = next(specifier, context)
    const isSource = ['src/', 'protocols/'].some((folder) => resolved.url.startsWith(current + folder))
    return isSource ? { ...resolved, url: released + resolved.url.slice(current.length) } : resolved
  }
})

// A bundle contains the working tree's sources.
delete process.env['TEST_BUNDLES']
