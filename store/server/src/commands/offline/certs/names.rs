//! Checks the names of members and clients, and the hosts of members.

use std::net::IpAddr;

/// The limit of X.509 for a common name.
const NAME_CHARACTERS_MAX: usize = 64;
const HOST_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub hosts: Vec<String>,
}

/// A name is also the name of a directory.
pub fn name(text: &str) -> Result<String, String> {
    if !(1..=NAME_CHARACTERS_MAX).contains(&text.chars().count()) {
        return Err(format!(
            "a name needs 1 to {NAME_CHARACTERS_MAX} characters"
        ));
    }
    if text.contains(',') {
        return Err("a name cannot contain a comma; repeat the flag for each name".to_owned());
    }
    let is_forbidden = |character: char| character == '/' || character.is_control();
    if text.starts_with('.') || text.trim() != text || text.contains(is_forbidden) {
        return Err(
            "a name cannot begin with a dot, begin or end with a space, or contain a slash or a \
             control character"
                .to_owned(),
        );
    }
    Ok(text.to_owned())
}

pub fn member(text: &str) -> Result<Member, String> {
    let Some((member, hosts)) = text.split_once('=') else {
        return Err("write the name and the hosts, such as m1=10.0.0.1,m1.example.com".to_owned());
    };
    if hosts.contains('=') {
        return Err("repeat --member for each member".to_owned());
    }
    Ok(Member {
        name: name(member)?,
        hosts: hosts.split(',').map(host).collect::<Result<_, _>>()?,
    })
}

fn host(text: &str) -> Result<String, String> {
    let text = text.trim();
    let in_brackets = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    match in_brackets.unwrap_or(text).parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => Err(format!(
            "nobody connects to {address}; write the address at which others reach the member"
        )),
        Ok(address) => Ok(address.to_string()),
        Err(_) => dns_name(text).ok_or_else(|| {
            format!(
                "{text:?} is not a host name or an IP address; write it without scheme and port"
            )
        }),
    }
}

fn dns_name(text: &str) -> Option<String> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && label.bytes().all(is_allowed)
            && label.trim_matches('-') == label
    };
    let mut labels = name.strip_prefix("*.").unwrap_or(name).split('.');
    // A number at the end means a mistyped IP address.
    let last = labels.clone().next_back()?;
    let is_address = last.bytes().all(|byte| byte.is_ascii_digit());
    (name.len() <= HOST_BYTES_MAX && !is_address && labels.all(is_label))
        .then(|| name.to_ascii_lowercase())
}
