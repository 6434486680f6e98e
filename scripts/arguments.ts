import { readFileSync } from 'node:fs'
import { type ParseArgsConfig, parseArgs } from 'node:util'

/**
 * Parses a script's arguments. The script's head comment is its usage text: `--help` prints it and exits with 0, and an
 * unknown option exits with 2. Pass `import.meta.url` as `script`.
 */
export function argumentsOf<T extends ParseArgsConfig>(script: string, config: T): ReturnType<typeof parseArgs<T>> {
  try {
    const { options } = config
    const given = parseArgs({ ...config, options: { ...options, help: { type: 'boolean', short: 'h' } } })
    if ((given.values as { help?: boolean }).help !== true) return given as ReturnType<typeof parseArgs<T>>
    console.log(usageOf(script))
    return process.exit(0)
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException
    if (!code.startsWith('ERR_PARSE_ARGS_')) throw error
    console.error(`${message}\n\n${usageOf(script)}`)
    return process.exit(2)
  }
}

function usageOf(script: string): string {
  const [, comment = ''] = /^\/\*\*\n(.*?)\n \*\//s.exec(readFileSync(new URL(script), 'utf8')) ?? []
  return comment.replaceAll(/^ \* ?/gm, '')
}
