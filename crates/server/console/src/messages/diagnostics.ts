// English and Chinese text of syntax errors, and of warnings about content and access control changes.

export const DIAGNOSTICS = {
  warningAt: ["Line {line}, column {column}: {reason}", "第 {line} 行第 {column} 列：{reason}"],
  pitfallTab: [
    "Spring Boot cannot load a tab here; use spaces",
    "Spring Boot 无法加载此处的制表符，请使用空格",
  ],
  pitfallTag: [
    "the text after ! is read as a tag, not as a value; quote the value",
    "! 后面的文本会被当作标签而不是值，请给值加上引号",
  ],
  pitfallLostValue: [
    "the value is empty, because & starts an anchor and # a comment; quote the value",
    "& 表示锚点，# 表示注释，因此该值为空，请给值加上引号",
  ],
  pitfallNeedsQuotes: [
    "Spring Boot misreads or cannot load this text without quotes; quote it",
    "不加引号时 Spring Boot 会误读或无法加载这段文本，请加上引号",
  ],
  pitfallBoolean: [
    "Spring Boot reads yes, no, on and off as booleans; quote it, or write true or false",
    "Spring Boot 会把 yes、no、on 和 off 读作布尔值，请加上引号，或写成 true 或 false",
  ],
  pitfallChangedNumber: [
    "this text is read as a number whose digits differ from those written; quote it",
    "这段文本会被读作数字，结果与书写的不同，请加上引号",
  ],
  pitfallNotAnEntry: [
    "this line is read as text, not as a key or list item; check its indentation, and write \": \" after a key and \"- \" before an item",
    "这一行会被读作文本，而不是键或列表项，请检查缩进，并在半角冒号和短横线后加空格",
  ],
  pitfallAnchorName: [
    "Spring Boot cannot load an anchor name with . / : * or &; rename the anchor",
    "Spring Boot 无法加载含有 . / : * 或 & 的锚点名称，请重命名",
  ],
  pitfallDocumentStart: [
    "Spring Boot cannot load a further document that does not start with ---; add it",
    "后续文档必须以 --- 开头，否则 Spring Boot 无法加载",
  ],
  pitfallEscape: [
    "the application cannot decode this escape sequence; write the character itself",
    "应用无法解码此转义序列，请直接写出该字符",
  ],
  pitfallTooDeep: [
    "the content is nested too deeply for Spring Boot to load it (limits: 50 levels in YAML, 1,000 in JSON)",
    "内容嵌套过深，Spring Boot 无法加载（上限：YAML 50 层，JSON 1,000 层）",
  ],
  pitfallDuplicateKey: [
    "duplicate key: this value replaces an earlier one; remove one of them",
    "键重复，此值会覆盖前面的值，请删除其中一个",
  ],
  pitfallInvisibleCharacter: [
    "an invisible character or byte order mark changes the meaning here; remove it",
    "此处的不可见字符或 BOM 会改变含义，请删除",
  ],
  pitfallGarbledText: [
    "the character U+FFFD shows that text was decoded with the wrong encoding; retype it",
    "字符 U+FFFD 表明文本曾以错误的编码解码，请重新输入",
  ],
  pitfallBackslash: [
    "the backslash starts an escape sequence and is lost; write \\\\ to keep it",
    "反斜杠会被当作转义符而丢失，如需保留请写成 \\\\",
  ],
  pitfallLiteralQuotes: [
    "the quotation marks become part of the value; remove them",
    "引号会成为值的一部分，请删除",
  ],
  pitfallUnclosedPlaceholder: [
    "the placeholder has no closing brace, so it is not replaced; add the brace",
    "占位符缺少右花括号，不会被替换，请补上",
  ],
  pitfallTrailingWhitespace: [
    "the trailing whitespace becomes part of the value; remove it, or write \\u0020",
    "行尾空白会成为值的一部分，请删除，或写成 \\u0020",
  ],
  pitfallInlineComment: [
    "the comment becomes part of the value; move it to its own line, or write \\#",
    "注释会成为值的一部分，请移到单独一行，或写成 \\#",
  ],
  pitfallNotAProperty: [
    "this line is not of the form key=value; properties have no sections or nesting",
    "这一行不是 key=value 形式，properties 不支持分节或嵌套",
  ],
  pitfallJoinedLine: [
    "the backslash that ends the previous line makes this line part of its value; write \\\\ there, or indent this line",
    "上一行末尾的反斜杠会把这一行并入它的值，请写成 \\\\，或缩进这一行",
  ],
  pitfallDeclaration: [
    "Java cannot load this XML version; declare version 1.0",
    "Java 无法加载此 XML 版本，请声明为版本 1.0",
  ],
  pitfallOldProfileKey: [
    "Spring Boot 3 does not start with spring.profiles as a key; from Spring Boot 2.4, write spring.config.activate.on-profile",
    "Spring Boot 3 无法加载 spring.profiles；2.4 起请使用 spring.config.activate.on-profile",
  ],
  pitfallProfileExpression: [
    "Spring Boot does not start with this profile expression; put parentheses where & and | meet, or add the missing profile name",
    "Spring Boot 无法加载此 profile 表达式；混用 & 和 | 时请加括号，或补全名称",
  ],
  pitfallEncoding: [
    "the declared encoding is wrong, because clients receive UTF-8; declare UTF-8",
    "客户端收到的是 UTF-8，声明的编码有误，请声明为 UTF-8",
  ],
  pitfallSplitText: [
    "Spring Cloud Alibaba keeps only the text after this comment; move the comment",
    "Spring Cloud Alibaba 只保留此注释之后的文本，请移动注释",
  ],
  pitfallTooManyKeys: [
    "the content has too many keys, so duplicates after this position are not reported",
    "键太多，此位置之后的重复键不再报告",
  ],
  ruleUnmatched: ["{rule} matches no existing configuration.", "{rule} 未匹配任何现有配置。"],
  pitfallMoreWarnings: [
    "further warnings from this position on are omitted",
    "从此位置开始的其他警告已省略",
  ],
  syntaxUnclosed: ["a bracket is not closed", "括号未闭合"],
  syntaxUnclosedQuote: ["a quotation mark is not closed", "引号未闭合"],
  syntaxExpected: ["expected {token}", "此处应为 {token}"],
  syntaxExpectedEither: ["expected {first} or {second}", "此处应为 {first} 或 {second}"],
  syntaxExpectedValue: ["expected a value", "缺少有效的值"],
  syntaxMisplacedColon: [
    "a colon is not allowed here; check the indentation and brackets, or quote the value",
    "此处不能使用冒号，请检查缩进和括号，或给值加上引号",
  ],
  syntaxIndentation: ["expected a key or list item; check the indentation", "此处应为键或列表项，请检查缩进"],
  syntaxTab: ["indent with spaces, not tabs", "请使用空格缩进，不能使用制表符"],
  syntaxDuplicateKey: ["duplicate key", "键重复"],
  syntaxAlias: [
    "invalid anchor or alias; quote values that start with * or &",
    "锚点或别名无效，以 * 或 & 开头的值需要加上引号",
  ],
  syntaxQuoteValue: ["unexpected character; quote the value", "出现意外的字符，请给值加上引号"],
  syntaxJsonKey: [
    "expected a key in double quotes; check for a trailing comma",
    "此处应为带双引号的键，请检查是否有多余的逗号",
  ],
  syntaxEscape: ["invalid escape sequence", "转义序列无效"],
  syntaxControlCharacter: ["a string contains a line break or control character", "字符串中含有换行符或控制字符"],
  syntaxNumber: ["invalid number", "数字无效"],
  syntaxTrailing: ["unexpected text after the value", "值后面有多余的内容"],
  syntaxEnd: ["unexpected end of content", "内容意外结束"],
  syntaxByteOrderMark: ["content starts with a byte order mark", "内容以 BOM（字节顺序标记）开头"],
  syntaxJsonComment: ["standard JSON does not allow this comment", "标准 JSON 不允许此处的注释"],
  syntaxClosingTag: ["closing tag does not match the opening tag", "结束标签与开始标签不匹配"],
  syntaxMalformedTag: ["malformed tag", "标签格式有误"],
  syntaxEntity: ["invalid entity; write a literal & as &amp;", "实体无效，& 需要写成 &amp;"],
  syntaxRootElement: ["the content must be inside one root element", "内容必须位于唯一的根元素内"],

  warningEmptyRole: [
    "Role {role} has no permissions. Add one on the Roles tab.",
    "角色 {role} 没有任何权限，请在“角色”页签中添加。",
  ],
  warningRoleCase: [
    "Role {name} differs from role {other} only in case. Names are case-sensitive.",
    "角色 {name} 与角色 {other} 仅大小写不同。名称区分大小写。",
  ],
  warningNamespaceCase: [
    "Namespace {name} differs from namespace {other} only in case. Names are case-sensitive.",
    "命名空间 {name} 与命名空间 {other} 仅大小写不同。名称区分大小写。",
  ],
  warningStillGranted: ["Role {role} still has the permission {permission}.", "角色 {role} 仍拥有权限 {permission}。"],
  warningDiscovery: [
    "Its tokens are rejected until OIDC discovery succeeds: {reason}",
    "OIDC 发现成功之前，其令牌将被拒绝：{reason}",
  ],
  warningNoEndpoints: [
    "Single sign-on will fail, because the provider has no authorization or token endpoint.",
    "该提供商没有授权端点或令牌端点，单点登录将会失败。",
  ],
  warningOfflineAccess: [
    "The provider does not list the offline_access scope and may reject logins that request it. For Google, add the provider with the CLI and replace the scope with --auth-param access_type=offline --auth-param prompt=consent.",
    "该提供商未声明支持 offline_access，可能拒绝请求此 scope 的登录。对于 Google，请通过命令行添加，并用 --auth-param access_type=offline --auth-param prompt=consent 代替此 scope。",
  ],
} as const;
