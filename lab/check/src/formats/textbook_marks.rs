//! Replaces the marks of East Asian keyboards, word processors and typeset pages by their ASCII
//! forms.

/// The text with plain marks. Each character gives exactly one, so a column is the same in both
/// texts.
///
/// Three marks stay, because their meaning depends on their place. A Chinese keyboard gives `——`
/// for `_`, `……` for `^` and `、` for `/`, but people also use them as a dash, an ellipsis and a
/// comma.
pub(super) fn normalized(text: &str) -> String {
    let mut plain_text = String::with_capacity(text.len());
    let mut letters = text.chars().peekable();
    let mut previous = ' ';
    while let Some(letter) = letters.next() {
        let is_single_dash = letter == '—' && previous != '—' && letters.peek() != Some(&'—');
        plain_text.push(if is_single_dash { '-' } else { plain(letter) });
        previous = letter;
    }
    plain_text
}

fn plain(letter: char) -> char {
    let code = u32::from(letter);
    let nth_after =
        |first: char, place: u32| char::from_u32(u32::from(first) + place).unwrap_or(letter);
    match letter {
        '！'..='～' => nth_after('!', code - u32::from('！')),
        '₀'..='₉' => nth_after('0', code - u32::from('₀')),
        // Formulas that are copied from a PDF have these: several alphabets of 52 letters, then
        // several sets of digits.
        '\u{1d400}'..='\u{1d6a3}' => match (code - 0x1d400) % 52 {
            place @ 0..26 => nth_after('A', place),
            place => nth_after('a', place - 26),
        },
        '\u{1d7ce}'..='\u{1d7ff}' => nth_after('0', (code - 0x1d7ce) % 10),
        'ₓ' => 'x',
        '。' | '｡' => '.',
        '､' => '、',
        '【' | '〔' | '〖' => '[',
        '】' | '〕' | '〗' => ']',
        '「' | '『' => '{',
        '」' | '』' => '}',
        '《' | '〈' => '<',
        '》' | '〉' | '►' | '▶' => '>',
        '−' | '–' | '‐' | '‑' | '―' | '─' | '━' => '-',
        '│' | '├' | '┤' | '丨' => '|',
        '⟶' | '⇒' | '⟹' | '➔' | '➜' | '↦' => '→',
        '∶' | '︰' => ':',
        '〜' => '~',
        '￥' | '¥' => '$',
        '·' => '`',
        '“' | '”' => '"',
        '‘' | '’' => '\'',
        '⟂' => '⊥',
        '\u{feff}' | '\u{200b}' => ' ',
        _ => letter,
    }
}
