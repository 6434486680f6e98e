/** A loader that strips types, because Jazzer.js does not instrument TypeScript. */
import { type LoadHook, stripTypeScriptTypes } from 'node:module'

export const load: LoadHook = async (url, context, next) => {
  const loaded = await next(url, context)
  if (loaded.format !== 'module-typescript') return loaded
  return { ...loaded, format: 'module', source: stripTypeScriptTypes(String(loaded.source)) }
}
