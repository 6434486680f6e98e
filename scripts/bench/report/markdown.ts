/** Markdown tables, and the generated regions of a page. */

/** Measurements get three significant digits, since further digits are noise. */
export function rounded(value: number): string {
  return value.toLocaleString('en', { maximumSignificantDigits: 3 })
}

export function markdown(head: readonly string[], lines: readonly (readonly string[])[]): string {
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

const markerOf = (name: string): string => `<!-- table ${name} -->`

/** The named region with its markers. Throws if one is missing. */
export function regionOf(page: string, name: string): string {
  const region = new RegExp(`${markerOf(name)}.*?<!-- end -->`, 's').exec(page)
  if (region === null) throw new Error(`The page lacks the marker "${markerOf(name)}" or its "<!-- end -->".`)
  return region[0]
}

/** Replaces the content of each named region and keeps the text between them. Throws if a marker is missing. */
export function withRegions(page: string, regions: Readonly<Record<string, string>>): string {
  return Object.entries(regions).reduce(
    (text, [name, content]) =>
      text.replace(regionOf(text, name), () => `${markerOf(name)}\n\n${content}\n\n<!-- end -->`),
    page
  )
}
