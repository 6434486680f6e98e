import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { API, type Diagnostic } from 'typescript/unstable/sync'
import { temporaryFolder } from './folder.ts'
import { ROOT } from './project.ts'

/**
 * Type-checks the given files. Unlike `tsc`, it does not also check the files that they import, which would repeat the
 * work of `npm run types`.
 *
 * @param config The contents of a `tsconfig.json`, with absolute paths.
 */
export async function typeErrors(
  files: readonly string[],
  config: { extends?: string; compilerOptions?: object }
): Promise<string[]> {
  await using folder = await temporaryFolder()
  const path = join(folder.path, 'tsconfig.json')
  const compilerOptions = { ...config.compilerOptions, typeRoots: [join(ROOT, 'node_modules', '@types')] }
  await writeFile(path, JSON.stringify({ ...config, compilerOptions, files, include: [] }))
  const compiler = new API({ cwd: ROOT })
  try {
    const { program } = compiler.updateSnapshot({ openProjects: [path] }).getProject(path)!
    return [
      ...program.getConfigFileParsingDiagnostics(),
      ...program.getProgramDiagnostics(),
      ...files.flatMap((file) => [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)]),
      ...program.getGlobalDiagnostics()
    ].map(format)
  } finally {
    compiler.close()
  }
}

function format({ fileName, pos, code, text }: Diagnostic): string {
  if (fileName === undefined) return `TS${code}: ${text}`
  const line = readFileSync(fileName, 'utf8').slice(0, pos).split('\n').length
  return `${fileName}:${line}: TS${code}: ${text}`
}
